// Runs home's half of guests' mmap and shmat, and keeps shared files and segments in step with the node. It owns the
// watch on those files. It calls higher layers only through its hooks.
#pragma once
#include <functional>

#include "supervisor/process/deputies.h"

namespace omx {

class DeputyInjector;
class FileServer;
struct JobSetup;
class KeptFiles;
class NodeSession;
class ProcessTable;

class DeputyMappings {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;
    struct Hooks {
        std::function<void(const CallHead&, const CallOrigin&, const ReplyHead&, View attachment)>
            answer_without_deputy;
        std::function<void(Thread&)> collect;
        std::function<void(Thread&, const ReplyHead&, View attachment, std::string_view where)> reply;
        std::function<void(Thread&)> run_waiting;
    };

    DeputyMappings(const JobSetup& setup, Loop& loop, Link& link, SharedFiles& shared, KeptFiles& kept,
                   ProcessTable& table, DeputyInjector& injector, NodeSession& session, FileServer& file_server,
                   Hooks hooks)
        : setup_(setup),
          loop_(loop),
          link_(link),
          shared_(shared),
          kept_(kept),
          table_(table),
          injector_(injector),
          session_(session),
          file_server_(file_server),
          hooks_(std::move(hooks)) {}

    void say_what_it_may_lock(Thread&, const CallHead&, const CallOrigin&);
    void start_mmap(Thread&, const CallHead&, const CallOrigin&, bool opened = false);
    void finish_mmap(Thread&, const ReplyHead&);
    void start_memory_check(Thread&, const CallHead&, const CallOrigin&);
    void finish_memory_check(Thread&, ReplyHead);
    void start_remote_access(Thread&, const CallHead&, const CallOrigin&);
    void finish_remote_access(Thread&, const ReplyHead&);
    void tell_shared();
    void on_shared(const SharedFrame&);
    void on_shared_done(const SharedDone&);
    void sync_shared(Thread&, const CallHead&, const CallOrigin&);
    Status share_files(Process&);
    void send_arrival(Process&, View image);
    void start_attach(Thread&, const CallHead&, const CallOrigin&);
    void finish_attach(Thread&, const ReplyHead&);
    void on_detached(Thread&, const CallHead&);
    void attach_again(Process&, const Homecoming&);

private:
    void reply(Thread& t, const ReplyHead& head, View attachment = {}, std::string_view where = "deputy") const {
        hooks_.reply(t, head, attachment, where);
    }
    void answer_without_deputy(const CallHead& call, const CallOrigin& from, const ReplyHead& head) const {
        hooks_.answer_without_deputy(call, from, head, {});
    }
    void answer_mmap(Thread&, const ReplyHead&);
    void share_file(Thread&, UniqueFd);
    void answer_with_zeroes(Thread&, bool writable);
    void watch_shared();
    void on_shared_events();
    void look_at_shared();
    std::string why_not_to_attach(const Process&, int id) const;

    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    NodeSession& session_;
    FileServer& file_server_;
    Hooks hooks_;

    bool shared_watched_ = false;
    Alarm opened_look_{loop_, [this] { look_at_shared(); }};
};

}  // namespace omx
