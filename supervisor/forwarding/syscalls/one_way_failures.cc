#include "supervisor/forwarding/syscalls/one_way_failures.h"

#include <fcntl.h>

#include <csignal>
#include <utility>

#include "protocol/metadata/messages.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/migration_registry.h"

namespace omx {
namespace {

bool takes_lowest_number(const CallHead& call) {
    auto command = static_cast<uint32_t>(call.args[1]);
    if (call.nr == SYS_fcntl) return command == F_DUPFD || command == F_DUPFD_CLOEXEC;
    return row_of(call.nr).descriptors == TableChange::lowest_free_is_taken;
}

}  // namespace

// ---- one-way calls ----

// `calls` are the attempts to make one descriptor.
std::vector<ToldCall> OneWayFailures::on_refused_descriptor(const Process& p, std::span<const ToldCall> calls,
                                                            int error) {
    int number = calls.back().opens.value_or(-1);
    auto& record = records_[p.pid];
    if (std::cmp_greater_equal(number, limit_of(p.pid, RLIMIT_NOFILE).rlim_cur)) {
        record.limit = RLIM_INFINITY;
        auto& raised = raised_[p.pid].descriptors;
        raised.reset();
        raised = RaisedLimit::make(p.pid, RLIMIT_NOFILE, static_cast<rlim_t>(number) + 1);
        if (raised) return {calls.begin(), calls.end()};
        error = EMFILE;
    }
    if (!record.missing.affects_guest())
        record.complaint = fmt::format(
            "it got descriptor {} on its node, but home could not make it: {}. Calls on such descriptors may fail. {}",
            number, std::strerror(error),
            error == EMFILE ? "Lower a hard limit only while its process is at home (omxsup migrate PID home)."
                            : "Look whether this machine lacks open files or memory.");
    record.has_failed = true;
    return record.missing.on_failure(calls.back(), limit_of(p.pid, RLIMIT_NOFILE).rlim_max);
}

// The kernel takes a signal that claims to come from kill() even when the queue is full, but drops its details then.
std::vector<ToldCall> OneWayFailures::on_refused_signal(const Process& p, ToldCall call) {
    auto& raised = raised_[p.pid].signals;
    if (!raised) {
        raised = RaisedLimit::make(p.pid, RLIMIT_SIGPENDING, 0);
        if (raised) return {call};
    }
    constexpr int kFromKill = SI_USER;
    auto* code = call.memory ? call.memory->data() + offsetof(siginfo_t, si_code) : nullptr;
    if (!code || std::memcmp(code, &kFromKill, sizeof kFromKill) == 0) return {};
    std::memcpy(code, &kFromKill, sizeof kFromKill);
    report_.say(
        fmt::format("{} (process {}): a blocked signal {} loses its value, because too many signals are pending. "
                    "Raise that limit (ulimit -i).",
                    p.program, p.pid.value, call.op.args[2]));
    return {call};
}

Status OneWayFailures::check(Thread& t) {
    const auto& p = *t.process;
    auto posted = std::exchange(t.told.posted, {});
    std::span made(ops_of(p.slots->slot(t.slot)), posted.size());
    auto& record = records_[p.pid];
    std::vector<ToldCall> next;
    auto add = [&](const std::vector<ToldCall>& calls) { next.insert(next.end(), calls.begin(), calls.end()); };
    for (size_t i = 0; i < posted.size() && made[i].nr == posted[i].op.nr; i++) {  // Not if it has been made to exit.
        const auto& call = posted[i];
        auto result = made[i].result;
        if (result == kNotMade) {
            next.push_back(call);
        } else if (call.then) {
            add(call.then(result, View(in_slot(t, own_place(t), ToldCall::kRoomBytes), ToldCall::kRoomBytes)));
        } else if (call.op.nr == SYS_rt_tgsigqueueinfo && result == -EAGAIN) {
            add(on_refused_signal(p, call));
        } else if (!call.opens) {
            record.missing.follow(made[i]);
        } else if (result < 0) {
            size_t first = call.op.flags & OMX_OP_IF_FAILED ? i - 1 : i;
            add(on_refused_descriptor(p, std::span(posted).subspan(first, i + 1 - first), static_cast<int>(-result)));
        } else if (result == *call.opens ||
                   (record.has_failed && (result < *call.opens || record.missing.has(*call.opens)))) {
            add(record.missing.on_result(call, static_cast<int>(result)));
        } else {
            raised_.erase(p.pid);
            return fail(
                fmt::format("the node has opened a file as descriptor {}, which gives {} here", *call.opens, result));
        }
    }
    t.told.waiting.insert(t.told.waiting.begin(), next.begin(), next.end());
    if (std::ranges::none_of(t.told.waiting, may_be_refused)) raised_.erase(p.pid);
    return {};
}

bool OneWayFailures::may_lack_numbers(const Process& p) const {
    auto found = records_.find(p.pid);
    return found != records_.end() && found->second.has_failed;
}

// ---- forwarded calls ----

void OneWayFailures::queue_placeholders(Thread& t) {
    auto pid = t.process->pid;
    if (!may_lack_numbers(*t.process) || !t.call.is_idle()) return;
    auto calls = records_[pid].missing.placeholders_below(limit_of(pid, RLIMIT_NOFILE).rlim_max);
    t.told.waiting.insert(t.told.waiting.begin(), calls.begin(), calls.end());
}

std::optional<int64_t> OneWayFailures::result_of(const Process& p, const CallHead& call) {
    if (!may_lack_numbers(p)) return std::nullopt;
    auto& missing = records_[p.pid].missing;
    if (call.nr == SYS_close && missing.has(static_cast<int>(call.args[0])))
        return missing.follow(op(call.nr, call.args)), 0;
    // The kernel has just refused a placeholder, and might give this call the missing number.
    if (takes_lowest_number(call) && missing.has_any_below(limit_of(p.pid, RLIMIT_NOFILE).rlim_cur)) return -ENFILE;
    return std::nullopt;
}

void OneWayFailures::after_call(const Process& p, const HomeCall& call, int64_t result) {
    if (!may_lack_numbers(p)) return;
    auto made = op(call.nr, call.guest);
    made.result = result;
    records_[p.pid].missing.follow(made);
    if (result == -EBADF) complain(p);
}

void OneWayFailures::complain(const Process& p) {
    auto& record = records_[p.pid];
    if (record.missing.affects_guest() && !record.complaint.empty())
        report_.say(fmt::format("{} (process {}): {}", p.program, p.pid.value, std::exchange(record.complaint, {})));
}

bool OneWayFailures::has_lost_numbers(const Process& p) {
    auto& record = records_[p.pid];
    auto now = limit_of(p.pid, RLIMIT_NOFILE).rlim_cur;
    auto before = std::min<rlim_t>(std::exchange(record.limit, now), cache::kMaxDescriptor);
    return now < before || record.missing.has_any_below(now);
}

void OneWayFailures::join(MigrationRegistry& registry) {
    auto forget = [this](Process& p, ProgramEnd end) {
        raised_.erase(p.pid);
        if (end == ProgramEnd::exit) return void(records_.erase(p.pid));
        auto& record = records_[p.pid];
        record.missing.on_exec();
        record.has_failed = record.missing.affects_guest();
        record.limit = limit_of(p.pid, RLIMIT_NOFILE).rlim_cur;  // The node learns it with the new program.
    };
    auto resume = [this](Process& p, Resumption how) {
        if (how == Resumption::came_home) complain(p), records_.erase(p.pid);
    };
    // Only a guest can miss descriptors.
    auto save = [this](Process& p, Parcel& parcel) { parcel.put(p.state.is_remote() ? records_[p.pid] : Record()); };
    auto load = [this](Process& p, Parcel& parcel) { parcel.get(records_[p.pid]); };
    auto inherit = [this](Process& parent, Process& child) { records_[child.pid] = records_[parent.pid]; };
    registry.add({.resume = resume, .save = save, .load = load, .inherit = inherit, .forget = forget});
}

}  // namespace omx
