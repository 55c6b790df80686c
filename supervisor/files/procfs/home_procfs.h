// Serves guests' reads and writes of /proc files about remote processes. It owns the texts that are being read. It
// calls higher layers only through its hooks.
#pragma once
#include <functional>
#include <optional>

#include "supervisor/files/procfs/proc_texts.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct HomeProcfsDeps {
    const JobSetup& setup_;
    Link& link_;
    JobStats& stats_;
    KeptFiles& kept_;
    ProcessTable& table_;
    NodeSession& session_;
    FileServer& file_server_;
};

class HomeProcfs : HomeProcfsDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void(Thread&, const ReplyHead&, View attachment, std::string_view where)> reply;
        // As ProcQueries::ask, for a process that another supervisor has.
        std::function<bool(const ProcPath&, std::function<void(std::optional<std::string>)>)> ask_elsewhere;
        std::function<bool(HomeTid)> is_elsewhere;  // In the job, but not traced by this supervisor.
    };

    HomeProcfs(const HomeProcfsDeps& deps, Hooks hooks) : HomeProcfsDeps(deps), hooks_(std::move(hooks)) {}

    void join(MigrationRegistry&);
    bool run_on_proc(Thread&, const CallHead&, const CallOrigin&, View body, int file);
    void on_proc_told(uint64_t id, const ProcTold&);
    std::string proc_text(const Thread& reader, const ProcCall&, std::optional<std::string_view> node);
    std::string proc_text(const Thread& of, const ProcPath&, std::string_view home,
                          std::optional<std::string_view> node, bool self);

    // For a process at home, which ProcReaders answers from these texts.
    ProcTexts& texts() { return proc_texts_; }
    // At the entry of each watched call. The watch ends when no text that it has begun on a node is being read.
    void follow_reader(Thread&);
    // Ends that watch, as a detach must. Returns the files whose unread rest has changed by that.
    std::vector<std::string> leave_texts_to_kernel(Thread&);

private:
    void keep_texts(Process&);
    void go_on_in_texts(Process&);
    bool makes_content_of(const ProcPath&);
    void read_proc(Thread&, std::optional<std::string_view> node);
    void restart_proc_call(Thread&);
    void finish_proc_call(Thread&, int64_t result);

    Hooks hooks_;

    ProcTexts proc_texts_;
};

// The whole text of an open file of /proc. It is empty if its subject holds its lock.
std::string text_unless_locked(int file, HomeTid subject);

}  // namespace omx
