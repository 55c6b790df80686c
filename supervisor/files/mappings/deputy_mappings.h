// Runs home's half of guests' mmap, and keeps shared files in step with the node. It owns the watch on those files.
// It calls higher layers only through its hooks.
#pragma once
#include <functional>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct DeputyMappingsDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    NodeSession& session_;
    FileServer& file_server_;
};

class DeputyMappings : DeputyMappingsDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void(const CallHead&, const CallOrigin&, const ReplyHead&, View attachment)>
            answer_without_deputy;
        std::function<void(Thread&)> collect;
        std::function<void(Thread&, const ReplyHead&, View attachment, std::string_view where)> reply;
    };

    DeputyMappings(const DeputyMappingsDeps& deps, Hooks hooks) : DeputyMappingsDeps(deps), hooks_(std::move(hooks)) {}

    void join(MigrationRegistry&);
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
    // False if the process has ended meanwhile.
    bool remap_closed_files(Process&);
    std::string why_not_exclusive(const Process&, int file) const;
    Status send_arrival(Process&, View image);
    // Not empty if this call would give a file that the node has to another process, or disturb its lease.
    std::string_view why_only_at_home(const Thread&, const HomeCall&);
    // Behind any call. An open may be of a mapped file, or may have to be made again because it has met our lease.
    void follow_open(Thread&);

private:
    Status share_files(Process&);
    void reply(Thread& t, const ReplyHead& head, View attachment = {}, std::string_view where = "deputy") const {
        hooks_.reply(t, head, attachment, where);
    }
    void answer_without_deputy(const CallHead& call, const CallOrigin& from, const ReplyHead& head) const {
        hooks_.answer_without_deputy(call, from, head, {});
    }
    void answer_mmap(Thread&, const ReplyHead&);
    void answer_served_mmap(Thread&, int number);
    void answer_with_key(Thread&, UniqueFd file);
    void share_file(Thread&, UniqueFd);
    void answer_with_zeroes(Thread&, bool writable);
    bool watch_copy(const Process&, const FileKey&);
    void watch_shared();

    Hooks hooks_;
};

}  // namespace omx
