// Decides where a new program runs, and turns its process into a deputy if that is the job's node. It owns what is
// known of programs that look for leaks, and the images that await the node. It may call the services and the other
// core components.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

struct ProgramStartDeps {
    const JobSetup& setup_;
    Link& link_;
    JobStats& stats_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    JobPolicy& policy_;
    DeputyInjector& injector_;
    NodeSession& session_;
    OldCopies& old_copies_;
    FileServer& file_server_;
    MetadataServer& metadata_;
    SyscallServer& syscalls_;
    Lifecycle& lifecycle_;
    Termination& termination_;
    Detacher& detacher_;
    ExecPlacement& placement_;
    WidePrograms& wide_;
    EscapeNotices& escapes_;
    FirstCheckpoints& first_checkpoints_;
    MpiPrograms& mpi_;
};

class ProgramStart : ProgramStartDeps, DeputyNames {
public:
    ProgramStart(const ProgramStartDeps& deps, std::function<void(Process&, const std::string& program)> on_exec)
        : ProgramStartDeps(deps), on_exec_(std::move(on_exec)) {}

    void join(MigrationRegistry&);
    // At PTRACE_EVENT_EXEC. All other threads are gone, and the caller of execve has the leader's id.
    void on_exec(HomeTid);
    // The program has not run yet. If `is_exec`, its guest waits on the node in the execve of thread `caller`.
    // `is_at_call_end` says whether the process has already stopped at the end of its execve.
    void start_on_node(Process&, HomeTid caller, bool is_exec, bool is_at_call_end = true);
    // Ahead of Termination::on_image_done. Returns true if the node has refused a program that can begin at home.
    bool on_image_done(const ImageDone&);

private:
    void become_deputy(Process&, const Image&);
    void replace_program(Process&, HomeTid caller);
    Judgement judge(Process&, const std::string& program, bool was_away);
    bool waits_for_files(Process&);
    Result<Image> dump(Process&, bool is_exec);
    void send_image(const Image&, ImageFrame);
    void stay_home(Process&, Judgement, bool is_at_call_end);

    std::function<void(Process&, const std::string& program)> on_exec_;

    std::unordered_map<HomePid, Image> offered_;  // Balanced programs that their node has not accepted yet.
    LeakCheckers leak_checkers_;
    bool privileged_ = may_trace_anybody();
};

}  // namespace omx
