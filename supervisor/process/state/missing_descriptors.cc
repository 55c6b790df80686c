#include "supervisor/process/state/missing_descriptors.h"

#include <fcntl.h>
#include <linux/close_range.h>
#include <unistd.h>

#include <utility>

namespace omx {
namespace {

// Tells this file's calls from the guest's.
constexpr uint32_t kOwnCall = OMX_OP_MAY_FAIL;

uint64_t widened(int number) { return static_cast<uint64_t>(number); }
ToldCall own_close(int number) { return {op(SYS_close, {widened(number)}, kOwnCall)}; }

bool sets_close_on_exec(const SlotOp& call) {
    if (call.nr == SYS_fcntl) return static_cast<uint32_t>(call.args[1]) == F_DUPFD_CLOEXEC;
    return (call.nr == SYS_openat || call.nr == SYS_dup3) && (call.args[2] & O_CLOEXEC);
}

}  // namespace

bool MissingDescriptors::has_any_below(rlim_t limit) const {
    return !numbers_.empty() && std::cmp_less(numbers_.begin()->first, limit);
}

// Without the file it is a symbolic link, which cannot even be opened again through /proc.
ToldCall MissingDescriptors::placeholder(int number, const Entry& entry) {
    ToldCall::Memory path{};
    auto text = entry.pin ? fmt::format("/proc/{}/fd/{}", getpid(), entry.pin->get()) : "/proc/self";
    text.copy(path.data(), path.size() - 1);
    int flags = O_PATH | (entry.pin ? 0 : O_NOFOLLOW) | (entry.closes_on_exec ? O_CLOEXEC : 0);
    return {.op = op(SYS_openat, {widened(AT_FDCWD), 0, widened(flags)}, kOwnCall),
            .memory = path,
            .opens = number,
            .pin = entry.pin};
}

MissingDescriptors::Calls MissingDescriptors::placeholders_below(rlim_t limit) const {
    Calls calls;
    for (const auto& [number, entry] : numbers_)
        if (std::cmp_less(number, limit)) calls.push_back(placeholder(number, entry));
    return calls;
}

MissingDescriptors::Calls MissingDescriptors::on_failure(const ToldCall& call, rlim_t limit) {
    int number = call.opens.value_or(-1);
    Entry entry{call.pin, sets_close_on_exec(call.op)};
    bool is_own = call.op.flags & kOwnCall;
    if (auto source = numbers_.find(static_cast<int>(call.op.args[0])); !is_own && source != numbers_.end())
        entry.pin = source->second.pin;
    numbers_[number] = entry;
    Calls next;
    if (is_own) return next;
    // For the guest, the file that had the number is closed.
    if (call.op.nr == SYS_dup2 || call.op.nr == SYS_dup3) next.push_back(own_close(number));
    if (std::cmp_less(number, limit)) next.push_back(placeholder(number, entry));
    return next;
}

MissingDescriptors::Calls MissingDescriptors::on_result(const ToldCall& call, int number) {
    int wanted = call.opens.value_or(-1);
    if (number < wanted) {
        uint64_t flags = sets_close_on_exec(call.op) ? O_CLOEXEC : 0;
        ToldCall move{
            .op = op(SYS_dup3, {widened(number), widened(wanted), flags}, kOwnCall), .opens = wanted, .pin = call.pin};
        return {move, own_close(number)};
    }
    has_placeholders_ |= numbers_.erase(wanted) && (call.op.flags & kOwnCall);
    return number == wanted ? Calls() : Calls{own_close(number)};
}

void MissingDescriptors::follow(const SlotOp& call) {
    if (call.flags & kOwnCall) return;
    const auto& args = call.args;
    auto first = numbers_.find(static_cast<int>(args[0]));
    if (call.nr == SYS_close && first != numbers_.end()) numbers_.erase(first);
    if (call.nr == SYS_fcntl && static_cast<uint32_t>(args[1]) == F_SETFD && first != numbers_.end())
        first->second.closes_on_exec = args[2] & FD_CLOEXEC;
    if (call.result < 0) return;
    if (call.nr == SYS_dup2 || call.nr == SYS_dup3) numbers_.erase(static_cast<int>(args[1]));
    if (call.nr != SYS_close_range) return;
    auto is_meant = [&](const auto& each) {
        return std::cmp_greater_equal(each.first, static_cast<uint32_t>(args[0])) &&
               std::cmp_less_equal(each.first, static_cast<uint32_t>(args[1]));
    };
    for (auto& each : numbers_) each.second.closes_on_exec |= is_meant(each);
    if (!(args[2] & CLOSE_RANGE_CLOEXEC)) std::erase_if(numbers_, is_meant);
}

void MissingDescriptors::on_exec() {
    std::erase_if(numbers_, [](const auto& each) { return each.second.closes_on_exec; });
}

}  // namespace omx
