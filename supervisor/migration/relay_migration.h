// Moves a process from the job's node to another node. It owns the link to that node until the commit. It may call the
// services and the other core components.
#pragma once
#include <functional>
#include <vector>

#include "supervisor/base/group_setup.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/process/parking.h"

namespace omx {

class Control;
class DeputyStops;
class FileServer;
class IncomingMigration;
class JobReport;
struct JobSetup;
struct JobStats;
class KeptFiles;
class Lifecycle;
class MetadataServer;
class MigrationRegistry;
class MigrationRequests;
class NodeSession;
class JobPolicy;
class ProcessTable;
class Protections;
class Residents;
class SignalRouter;
class SupervisorGroup;
class SyscallServer;
class Termination;

class RelayMigration {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;
    struct Hooks {
        std::function<bool()> hear_link;
        std::function<void()> repeat_listing_queries;
        std::function<void(std::span<ParkedThread>, GroupSetup, UniqueFd word, UniqueFd served_files)> supervise_alone;
    };

    RelayMigration(JobSetup& setup, Loop& loop, Link& link, Control& control, SupervisorGroup& group, JobStats& stats,
                   Residents& residents, SharedFiles& shared, KeptFiles& kept, ProcessTable& table,
                   const MigrationRegistry& registry, JobPolicy& policy, JobReport& report, NodeSession& session,
                   MigrationRequests& requests, FileServer& file_server, MetadataServer& metadata,
                   Protections& protections, SyscallServer& syscalls, SignalRouter& signals, Lifecycle& lifecycle,
                   Termination& termination, DeputyStops& stops, IncomingMigration& incoming, Hooks hooks)
        : setup_(setup),
          loop_(loop),
          link_(link),
          control_(control),
          group_(group),
          stats_(stats),
          residents_(residents),
          shared_(shared),
          kept_(kept),
          table_(table),
          registry_(registry),
          policy_(policy),
          report_(report),
          session_(session),
          requests_(requests),
          file_server_(file_server),
          metadata_(metadata),
          protections_(protections),
          syscalls_(syscalls),
          signals_(signals),
          lifecycle_(lifecycle),
          termination_(termination),
          stops_(stops),
          incoming_(incoming),
          hooks_(std::move(hooks)) {}

    bool moves_on(HomePid) const;
    std::string send_on(const Process&, const std::string& place);
    void call_for_next_node(Process&);
    bool pass_on(const Frame&);
    void tend_next_node();
    void stay_on_node(std::string why);
    void on_next_homecoming(Process&, const HomecomingFrame&);
    void ask_for_next_image(Process&, Thread* lead);
    void send_next_image(Process&);
    void note_former_node(Process&, const NextNode&, UniqueFd link);
    Link& link_for(const Transfer&);
    bool is_relaying() const { return next_ != nullptr; }
    // Only while a process is being relayed.
    NextNode& next_node() const { return *next_; }
    const std::string& why_not_next() const { return why_not_next_; }
    void go_on_there(Process&, NextNode&, Homecoming&, std::span<const ParkedThread> = {});

private:
    bool hear_next_node();
    void greet_next_node(const Frame&);
    Result<FileKey> name_for_next_node(int file);
    void on_next_frame(const Frame&);
    void on_next_expects(const ExpectedFrame&);
    Result<Image> next_image(Process&);
    Status put_in_front(const Thread&, ThreadState&);
    void on_next_has_it(const ImageDone&);
    void has_moved_on(Process&);
    void take_up_link(NextNode&);
    std::unique_ptr<NextNode> drop_next_node();
    bool leaves_others_behind() const;
    bool stand_still(HomePid, std::vector<ParkedThread>&);
    void go_on_from(std::span<const ParkedThread>);
    void part_with(HomePid);
    void has_parted(Process&);

    JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Control& control_;
    SupervisorGroup& group_;
    JobStats& stats_;
    Residents& residents_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    JobPolicy& policy_;
    JobReport& report_;
    NodeSession& session_;
    MigrationRequests& requests_;
    FileServer& file_server_;
    MetadataServer& metadata_;
    Protections& protections_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Lifecycle& lifecycle_;
    Termination& termination_;
    DeputyStops& stops_;
    IncomingMigration& incoming_;
    Hooks hooks_;

    std::unique_ptr<NextNode> next_;  // The destination.
    std::string why_not_next_;        // Why the last relay was aborted.
};

Status may_part(const DeputyProcess&);

}  // namespace omx
