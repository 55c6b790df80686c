// Answers opens, and calls on open files, from the node's file cache (docs/internals/file-cache.md). It owns the calls
// that wait for a content, or for another thread's read. It calls higher layers only through its hooks.
#pragma once
#include <set>

#include "loader/island/journal.h"
#include "remote/base/components.h"
#include "remote/files/cache/cached_files.h"
#include "remote/files/delegation/delegation.h"

namespace omx {

struct FileCallsDeps {
    const WorkerSetup& setup_;
    Guests& guests_;
    Contents& contents_;
    OneWayCalls& one_way_;
    CachedFiles& files_;
    MetadataCache& metadata_;
    DescriptorCalls& descriptors_;
};

class FileCalls : FileCallsDeps, GuestNames {
public:
    struct Hooks {
        std::function<void(Thread&, const GuestCall&)> restart;
        std::function<void(Process&)> tell_stores;  // Those to shared mappings, which must precede a close.
        std::function<void(Thread&, const GuestCall&)> before_answer;
    };

    FileCalls(const FileCallsDeps& deps, Hooks hooks) : FileCallsDeps(deps), hooks_(std::move(hooks)) {}

    void join(GuestRegistry&);
    // False if the call has to take another way.
    bool serves(Thread&, const GuestCall&);
    // False if the reply's attachment is malformed.
    bool on_reply(Thread&, const GuestCall&, const Reply&);
    void on_content(const cache::FileContent&);
    // Repeats a call on a pinned file that the guest's island has answered. False if the record makes no sense.
    bool replay(Thread&, const omx_record&);

private:
    struct Waiting {
        ParkedCall parked;
        CachedFiles::File file;
        HomeTid reader;  // Without a file, the call waits for this thread's reply.
    };
    CallOutcome attempt(Thread&, const GuestCall&);
    CallOutcome open(Thread&, const GuestCall&, PinId);
    void add_open_file(Thread&, CachedFiles::File, int fd, int flags);
    CallOutcome on_descriptor(Thread&, const GuestCall&);
    CallOutcome give_facts(Thread&, const OpenFile&, uint64_t to);
    CallOutcome give_statx(Thread&, const OpenFile&, const CallArgs&);
    CallOutcome read(Thread&, const GuestCall&, OpenFile&);
    CallOutcome list(Thread&, const GuestCall&, OpenFile&);
    CallOutcome seek(Thread&, const GuestCall&, OpenFile&);
    bool maps(Thread&, const GuestCall&);
    bool waits_for_first_read(Thread&, const GuestCall&);
    void restart_waiting(const std::function<bool(const Waiting&, const Thread&)>& is_due);
    bool is_current(Thread&, const OpenFile&);
    bool has_mappable(OpenFile&);
    void tell_offset(Thread&, const GuestCall&, const OpenFile&, int64_t offset);
    void describe(Thread&, const GuestCall&, OpenFile&, const cache::Opened&);

    Hooks hooks_;
    std::vector<Waiting> waiting_;
    std::set<HomeTid> first_readers_;  // Their last read was the first of its file that the cache could not answer.
    Bytes scratch_;
};

}  // namespace omx
