#include "supervisor/base/os/inotify.h"

#include <sys/inotify.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "protocol/base/descriptor_io.h"

namespace omx {
namespace {

// A quarter of the user's watches is divided among the instances, and another quarter into so many blocks.
constexpr uint64_t kWatchBlocks = 16;

uint64_t instances_for_jobs(const InotifyLimits& limits) {
    return std::min(limits.instances / 2, Allowance::kMostTickets);
}

}  // namespace

// The first file of each pair is the machine's, and the second is that of our user namespace.
const InotifyLimits& InotifyLimits::of_user() {
    constexpr uint64_t kUsualInstances = 128, kFewestWatches = 8192;
    static const InotifyLimits limits{
        .instances = std::min(kernel_setting("/proc/sys/fs/inotify/max_user_instances", kUsualInstances),
                              kernel_setting("/proc/sys/user/max_inotify_instances", Allowance::kUnlimited)),
        .watches = std::min(kernel_setting("/proc/sys/fs/inotify/max_user_watches", kFewestWatches),
                            kernel_setting("/proc/sys/user/max_inotify_watches", Allowance::kUnlimited))};
    return limits;
}

Inotify::Inotify(Purpose purpose, const InotifyLimits& limits)
    : blocks_(limits.pool + "-watches", kWatchBlocks),
      first_watches_(limits.watches / 4 / std::max<uint64_t>(instances_for_jobs(limits), 1)),
      block_watches_(limits.watches / 4 / kWatchBlocks) {
    auto all = instances_for_jobs(limits), for_guards = all / 4;
    if (purpose == Purpose::guard) instances_.emplace_back(limits.pool + "-guards", for_guards);
    instances_.emplace_back(limits.pool, all - for_guards);
}

void Inotify::run_in(Loop& loop, Loop::Handler on_events) {
    if (loop_) return;
    loop_ = &loop;
    on_events_ = std::move(on_events);
    idle_.emplace(loop, [this] {
        if (watches_.empty()) close();
    });
    if (fd_ && on_events_) loop.watch_readable(fd_.get(), on_events_);
    if (fd_) close_later();
}

bool Inotify::open() {
    if (fd_) return true;
    for (auto& allowance : instances_)
        if (!ticket_) ticket_ = allowance.take_or_back_off();
    if (ticket_) fd_.reset(inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
    if (!fd_) return ticket_.reset(), false;
    if (on_events_) loop_->watch_readable(fd_.get(), on_events_);
    close_later();
    return true;
}

void Inotify::close() {
    if (fd_ && loop_) loop_->unwatch_readable(fd_.get());
    fd_.reset();
    block_tickets_.clear();
    ticket_.reset();
}

// The kernel takes milliseconds to close an instance, so it outlives short gaps between watches.
void Inotify::close_later() {
    if (idle_) idle_->ring_in(std::chrono::seconds(2));
}

bool Inotify::has_room() {
    if (!open()) return false;
    if (watches_.size() < room_with(block_tickets_.size())) return true;
    auto ticket = block_watches_ ? blocks_.take_or_back_off() : std::nullopt;
    if (ticket) block_tickets_.push_back(std::move(*ticket));
    return ticket.has_value();
}

// Only the kernel knows whether the file has a watch already.
int Inotify::add_watch(const std::string& path, uint32_t mask) {
    int watch = open() ? inotify_add_watch(fd_.get(), path.c_str(), mask) : -1;
    if (watch < 0 || watches_.contains(watch)) return watch;
    if (!has_room()) return inotify_rm_watch(fd_.get(), watch), -1;
    watches_.insert(watch);
    return watch;
}

void Inotify::remove_watch(int watch) {
    if (!watches_.erase(watch)) return;
    inotify_rm_watch(fd_.get(), watch);
    while (!block_tickets_.empty() && watches_.size() <= room_with(block_tickets_.size() - 1))
        block_tickets_.pop_back();
    if (watches_.empty()) close_later();
}

void Inotify::read_events(const std::function<void(int watch, uint32_t mask, std::string_view name)>& take) {
    if (!fd_) return;
    std::array<char, 4096> buffer{};
    for (ssize_t bytes = 0; (bytes = read(fd_.get(), buffer.data(), buffer.size())) > 0;) {
        inotify_event event{};
        for (size_t at = 0; at + sizeof event <= static_cast<size_t>(bytes); at += sizeof event + event.len) {
            std::memcpy(&event, &buffer.at(at), sizeof event);
            take(event.wd, event.mask, event.len ? &buffer.at(at + sizeof event) : "");
        }
    }
}

}  // namespace omx
