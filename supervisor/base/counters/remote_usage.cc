#include "supervisor/base/counters/remote_usage.h"

#include <sys/syscall.h>

#include <algorithm>

#include "protocol/base/time_units.h"
#include "remote/base/cpu_time.h"

namespace omx {
namespace {

// Far more children than can end between a wait's return and its stop.
constexpr size_t kMostFoundGone = 1024;

CpuUse as_cpu_use(const NodeUsage& used) { return {used.user_us, used.system_us, static_cast<int64_t>(used.peak_kib)}; }

// `at` is in front of the number, and behind it afterwards.
void change_number(std::string& text, size_t& at, const std::function<std::string(uint64_t)>& change) {
    char* end = nullptr;
    auto replacement = change(std::strtoull(&text[at], &end, 10));
    text.replace(at, static_cast<size_t>(end - &text[at]), replacement);
    at += replacement.size();
}

}  // namespace

void NodeUsage::add(const NodeUsage& other) {
    user_us += other.user_us, system_us += other.system_us;
    peak_kib = std::max(peak_kib, other.peak_kib);
}

bool reads_usage(uint64_t nr) { return nr == SYS_wait4 || nr == SYS_waitid || nr == SYS_getrusage || nr == SYS_times; }

bool is_reaped(HomePid pid) { return kill(pid.value, 0) < 0 && errno == ESRCH; }

void RemoteUsage::add_child(HomePid pid, pid_t seen_id, const NodeUsage& used, const IsGone& is_gone) {
    on_id_reused(pid, seen_id);
    if (unwaited_.size() >= next_sweep_) {
        children(is_gone);
        next_sweep_ = 2 * unwaited_.size() + 8;
    }
    unwaited_.push_back({pid, seen_id, used});
}

void RemoteUsage::on_id_reused(HomePid pid, pid_t seen_id) {
    auto namesake = std::ranges::find(unwaited_, seen_id, &Child::seen_id);
    HomePid earlier = namesake == unwaited_.end() ? pid : namesake->pid;
    children([&](HomePid each) { return each == pid || each == earlier; });
    std::erase_if(found_gone_, [&](const Child& child) { return child.seen_id == seen_id; });
}

std::vector<HomePid> RemoteUsage::unwaited_children() const {
    std::vector<HomePid> pids(unwaited_.size());
    std::ranges::transform(unwaited_, pids.begin(), &Child::pid);
    return pids;
}

const NodeUsage& RemoteUsage::children(const IsGone& is_gone) {
    std::erase_if(unwaited_, [&](const Child& child) {
        if (!is_gone(child.pid)) return false;
        waited_.add(child.used);
        found_gone_.push_back(child);
        if (found_gone_.size() > kMostFoundGone) found_gone_.pop_front();
        return true;
    });
    return waited_;
}

void RemoteUsage::add_to_answer(uint64_t nr, const CallArgs& args, int64_t result, GuestMemory& memory,
                                const IsGone& is_gone) {
    if (nr == SYS_times) return add_to_times(memory, args[0], {}, as_cpu_use(children(is_gone)));
    if (nr == SYS_getrusage) {
        auto used =
            static_cast<int32_t>(args[0]) == RUSAGE_CHILDREN ? children(is_gone) : NodeUsage{.peak_kib = peak_kib_};
        if (!used.is_empty()) add_to_rusage(memory, args[1], as_cpu_use(used));
        return;
    }
    auto ended = EndedChild::of(nr, args, result, memory);
    if (!ended) return;
    auto child = std::ranges::find(unwaited_, ended->id, &Child::seen_id);
    if (child == unwaited_.end()) {
        auto counted = std::ranges::find(found_gone_, ended->id, &Child::seen_id);
        if (counted != found_gone_.end()) add_to_rusage(memory, ended->usage_at, as_cpu_use(counted->used));
        return;
    }
    add_to_rusage(memory, ended->usage_at, as_cpu_use(child->used));
    if (!ended->is_reaped) return;
    waited_.add(child->used);
    unwaited_.erase(child);
}

std::string with_remote_usage(ProcFile file, std::string text, const NodeUsage& own, const NodeUsage& children) {
    constexpr std::string_view kPeak = "\nVmHWM:\t";
    constexpr int kFieldsBeforeTimes = 11;  // Behind the name.
    if (auto at = file == ProcFile::status ? text.find(kPeak) : std::string::npos; at != std::string::npos) {
        at += kPeak.size();
        change_number(text, at, [&](uint64_t kib) { return fmt::format("{:>8}", std::max(kib, own.peak_kib)); });
    }
    auto at = file == ProcFile::stat ? text.rfind(')') : std::string::npos;
    for (int spaces = 0; spaces <= kFieldsBeforeTimes && at != std::string::npos; spaces++) at = text.find(' ', at + 1);
    for (auto us : {own.user_us, own.system_us, children.user_us, children.system_us})
        if (at < text.size())
            change_number(text, ++at, [us](uint64_t ticks) { return std::to_string(ticks + us / us_per_tick()); });
    return text;
}

}  // namespace omx
