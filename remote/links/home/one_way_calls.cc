#include "remote/links/home/one_way_calls.h"

#include <sys/syscall.h>

#include <algorithm>

#include "protocol/syscalls/marshal_sizes.h"
#include "remote/process/records/guest_registry.h"

namespace omx {

namespace {
constexpr uint32_t kCacheMessages = ~0U;  // In place of a system call's number.
}  // namespace

// What no call takes along. To set a timer, and to take it back, is an exit of a virtual machine each: so there is one
// for many waits.
void OneWayCalls::tell_in_time() {
    constexpr std::chrono::milliseconds kTellLater{1};  // Much longer than a running thread takes to reach its handler.
    bool is_due = !calls_to_tell_.empty() || contents_.has_to_tell();
    if (is_due && !time_to_tell_.is_set() && !time_to_tell_.ring_in(kTellLater)) tell_the_rest();
}

// The calls behind the last one that is due go on waiting.
void OneWayCalls::on_tick() {
    auto is_due = [](const OneWayCall& call) { return call.patience == 0; };
    auto first = contents_.has_to_tell() ? calls_to_tell_.end()
                                         : std::find_if(calls_to_tell_.rbegin(), calls_to_tell_.rend(), is_due).base();
    std::vector waiting(std::make_move_iterator(first), std::make_move_iterator(calls_to_tell_.end()));
    calls_to_tell_.erase(first, calls_to_tell_.end());
    tell_the_rest();
    for (auto& call : waiting) call.patience--;
    calls_to_tell_.insert(calls_to_tell_.begin(), waiting.begin(), waiting.end());
}

// What home is to know before anything else that it is told, and nobody waits for: it leaves with that, or when there
// is nothing else to do. A frame of its own would cost as much as all the rest of a thread's end.
void OneWayCalls::tell_the_rest() {
    std::optional<Link::Together> together;
    if (calls_to_tell_.size() > 1) together.emplace(link_);
    for (auto& call : std::exchange(calls_to_tell_, {})) tell(call);
    if (contents_.has_to_tell()) contents_.tell();
}

void OneWayCalls::tell(const OneWayCall& call) {
    hooks_.tell_shared(0);
    if (!call.body.empty())
        return link_.send(call.nr == kCacheMessages ? FrameType::cache : FrameType::call, 0, View(call.body));
    scratch_.clear();
    marshal::CallHeader header{.tid = call.tid.value, .nr = call.nr, .args = {}};
    std::ranges::copy(call.args, std::begin(header.args));
    Writer(scratch_).put(header);
    link_.send(FrameType::call, 0, View(scratch_));
}

void OneWayCalls::tell_latest(OneWayCall call) {
    auto earliest = std::ranges::find(calls_to_tell_, call.subject, &OneWayCall::subject);
    if (earliest != calls_to_tell_.end()) call.patience = earliest->patience;
    std::erase_if(calls_to_tell_, [&](auto& each) { return each.subject == call.subject && each.nr == call.nr; });
    tell_later(std::move(call));
}

void OneWayCalls::tell_message(const cache::FromNode& message) {
    if (calls_to_tell_.empty() || calls_to_tell_.back().nr != kCacheMessages)
        tell_later({.nr = kCacheMessages, .args = {}, .patience = OneWayCall::kPatienceOfOpens});
    const auto is_note = []<class Message>(const Message&) {
        return codec::OneOf<Message, cache::NoteMapped, cache::NoteOpened, cache::NoteLookup, cache::NoteListed>;
    };
    const bool can_wait = std::visit(is_note, message);
    if (!can_wait) calls_to_tell_.back().patience = 0;
    codec::append(calls_to_tell_.back().body, message);
}

// A descriptor that the process has made since would get this one's number at home.
std::optional<PinId> OneWayCalls::cancel_open(uint64_t subject) {
    auto open = std::ranges::find_if(calls_to_tell_,
                                     [&](auto& each) { return each.subject == subject && each.nr == SYS_openat; });
    const auto* opener = open == calls_to_tell_.end() ? nullptr : guests_.thread(open->tid);
    if (!opener) return std::nullopt;
    auto needs_it = [&](const OneWayCall& later) {
        if (later.subject == subject || later.nr == kCacheMessages) return false;
        const auto* caller = guests_.thread(later.tid);
        bool uses_numbers = later.nr == SYS_openat || later.nr == SYS_dup || later.nr == SYS_fcntl;
        return uses_numbers && (!caller || caller->process == opener->process);
    };
    if (std::any_of(open + 1, calls_to_tell_.end(), needs_it)) return std::nullopt;
    const PinId pin = open->args[0];
    std::erase_if(calls_to_tell_, [&](auto& each) { return each.subject == subject; });
    return pin;
}

// For the statistics.
void OneWayCalls::tell_what_was_looked_up(HomeTid by) {
    for (auto& [nr, number] : std::exchange(looked_up_, {})) tell({by, SYS_readlink, {number, nr}});
}

void OneWayCalls::join(GuestRegistry& registry) {
    registry.add({.quiesce =
                      [this](Process&, const MigrationState&) {
                          tell_the_rest();
                          return Status();
                      },
                  .forget =
                      [this](Process& p, ProgramEnd end) {
                          if (end != ProgramEnd::exit) return;
                          tell_what_was_looked_up(HomeTid(p.pid.value));
                          tell_the_rest();
                      }});
}

}  // namespace omx
