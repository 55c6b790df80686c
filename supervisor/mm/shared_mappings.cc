// Files that guests have mapped shared while they are away (shared_files.h): when one is taken in, when its changes are
// told, when it is over.
#include <fcntl.h>
#include <sys/mman.h>

#include "supervisor/base/job_setup.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/mm/deputy_mappings.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/session/node_session.h"

namespace omx {

// /dev/zero. Mapped shared it is new memory, for the process and those that it will fork.
void DeputyMappings::answer_with_zeroes(Thread& t, bool writable) {
    Bytes attachment;
    Writer w(attachment);
    if (t.active->call.guest[3] & MAP_SHARED) FileKey{}.encode(w), SharedGrant{.writable = writable}.encode(w);
    reply(t, {0, 0}, View(attachment));
}

// Its mmap has been tried, and succeeds. What is told meanwhile must not be missing in the content.
void DeputyMappings::share_file(Thread& t, UniqueFd file) {
    bool writable = SharedFiles::may_write(file.get());
    if (writable) kept_.outdate_copies_of(file.get());
    auto shared = shared_.share(std::move(file), file_server_.next_handle(), setup_.node_features);
    if (!shared) return reply(t, {0, kComeHome}, std::as_bytes(std::span(shared.error().what)));
    tell_shared();
    auto [key, grant] = shared_.grant(**shared, writable);
    Bytes attachment;
    Writer w(attachment);
    key.encode(w), grant.encode(w);
    reply(t, {0, 0}, View(attachment));
    SharedFiles::granted(**shared);
    watch_shared();
}

// Those of a process that is about to leave home, as if it had mapped them on the node.
Status DeputyMappings::share_files(Process& p) {
    auto& d = *p.departure;
    for (auto& c : d.capture.common) {
        auto f = shared_.share(std::move(c.file), file_server_.next_handle(), setup_.node_features, d.company->all);
        if (!f) return std::unexpected(f.error());
        d.shared.push_back(shared_.await(**f));
        d.capture.image.files[c.index] = {.handle = (*f)->handle, .device = (*f)->device, .inode = (*f)->inode};
        watch_shared();
    }
    return {};
}

void DeputyMappings::send_arrival(Process& p, View image) {
    auto& d = *p.departure;
    tell_shared();
    ArrivalFrame arrival{.pid = p.pid, .monotonic = d.monotonic, .shared = {}, .in_place = d.in_place, .image = image};
    for (size_t i = 0; i < d.shared.size(); i++)
        arrival.shared.push_back(shared_.grant(*d.shared[i], d.capture.common[i].writable));
    link_.send(FrameType::arrival, 0, arrival);
    p.has_stub = false;
    for (auto& f : d.shared) SharedFiles::granted(*f);
}

void DeputyMappings::watch_shared() {
    if (std::exchange(shared_watched_, true)) return;
    if (shared_.events() >= 0)
        loop_.watch_readable(shared_.events(), [this] { on_shared_events(); });
}

void DeputyMappings::on_shared_events() {
    constexpr std::chrono::milliseconds kTimeToMap{20};
    bool opened = session_.is_up() && shared_.on_events(link_);
    // Once for many that open one behind the other.
    if (opened && !opened_look_.is_set()) opened_look_.ring_in(kTimeToMap);
}

// Ahead of everything from which a guest may learn that something has happened here.
void DeputyMappings::tell_shared() {
    if (shared_.has_large()) on_shared_events();
    if (!shared_.empty() && session_.is_up()) shared_.tell(link_);
}

void DeputyMappings::on_shared(const SharedFrame& news) {
    if (auto done = shared_.on_changes(news); !done) session_.link_lost(done.error());
}

void DeputyMappings::on_shared_done(const SharedDone& done) { shared_.on_done(done); }

// Of the calling guest's mappings the node knows: it says which file, or 0 for several.
void DeputyMappings::sync_shared(Thread&, const CallHead& head, const CallOrigin& from) {
    answer_without_deputy(head, from, {.result = shared_.sync(head.args[3], static_cast<int>(head.args[2]))});
}

}  // namespace omx
