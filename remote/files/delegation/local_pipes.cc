#include "remote/files/delegation/local_pipes.h"

#include <sys/syscall.h>

namespace omx {

using namespace delegation;

namespace {

// Until home's pipe has been emptied, its content, the writes in flight and our buffer must fit its reserve together.
constexpr uint64_t kMaxBytesInTransition = kReservedPipeBytes / 4;
constexpr std::chrono::milliseconds kIdle{250}, kQuiet{3000};

}  // namespace

void LocalPipes::Pipe::append(View data) {
    if (consumed >= unread().size())
        buffer.erase(buffer.begin(), buffer.begin() + static_cast<ptrdiff_t>(std::exchange(consumed, 0)));
    buffer.insert(buffer.end(), data.begin(), data.end());
}

bool LocalPipes::Pipe::has_room(uint64_t bytes) const {
    return unread().size() < offer.capacity && unread().size() + lent + bytes <= kReservedPipeBytes;
}

CallsInFlight LocalPipes::calls_at_home(const PipeOffer& offer) {
    CallsInFlight calls;
    for (const auto& end : offer.ends) calls.add(guests_, *guests_.process(end.pid), end.fd);
    return calls;
}

bool LocalPipes::accept(const PipeOffer& offer) {
    auto calls = calls_at_home(offer);
    if (calls.others || calls.polls || calls.written_bytes > kMaxBytesInTransition || pipes_.contains(offer.id) ||
        std::ranges::any_of(offer.ends, [&](auto& end) { return has(end.pid, end.fd); }))
        return false;
    for (const auto& end : offer.ends) ends_[{end.pid, end.fd}] = {offer.id, end.writes};
    if (!quiet_check_.is_set()) quiet_check_.ring_in(kQuiet);
    drain(pipes_[offer.id] = {.offer = offer});
    return true;
}

// A write is taken whole or not at all, so that a pipe can go back home at any moment.
CallOutcome LocalPipes::attempt(Pipe& pipe, GuestThread& thread, const GuestCall& call) {
    auto transfer = GuestTransfer::of(thread, call);
    const auto& end = ends_.at({thread.process->pid, static_cast<int>(call.args[0])});
    if (!transfer || transfer->offset || transfer->writes != end.writes) return {};
    auto unread = pipe.unread();
    if (!transfer->writes) {
        if (pipe.phase != Phase::local || unread.empty()) return CallOutcome::wait();
        auto piece = unread.first(std::min<size_t>(unread.size(), transfer->bytes));
        if (!transfer->scatter(thread, {&piece, 1})) return {};
        pipe.take(piece.size());
        return CallOutcome::done(std::ssize(piece));
    }
    if (pipe.phase == Phase::draining && transfer->bytes > kMaxBytesInTransition) return {};
    bool has_room =
        pipe.phase == Phase::local ? pipe.has_room(transfer->bytes) : pipe.phase == Phase::draining && unread.empty();
    if (!has_room) return CallOutcome::wait();
    if (!transfer->gather(thread, data_)) return {};
    pipe.append(data_);
    return CallOutcome::done(transfer->bytes);
}

bool LocalPipes::serve(GuestThread& thread, const GuestCall& call) {
    auto& pipe = pipes_.at(ends_.at({thread.process->pid, static_cast<int>(call.args[0])}).id);
    auto outcome = attempt(pipe, thread, call);
    if (outcome.kind == CallOutcome::Kind::forward) return false;
    if (outcome.kind == CallOutcome::Kind::wait) {
        // Home would hold back a signal that should end the wait.
        if (thread.mask_at_home & ~thread.mask) return false;
        pipe.parked.push_back({thread.tid, call});
        return true;
    }
    hooks_.answer(thread, call, outcome.result);
    advance(pipe);
    return true;
}

// The pipe may be gone afterwards.
void LocalPipes::advance(Pipe& pipe) {
    drain(pipe);
    for (size_t i = 0; i < pipe.parked.size();) {
        auto [tid, call, progress] = pipe.parked[i];
        auto* thread = guests_.thread(tid);
        auto outcome = thread ? attempt(pipe, *thread, call) : CallOutcome();
        if (outcome.kind == CallOutcome::Kind::forward) return give_back(pipe.offer.id);
        if (outcome.kind == CallOutcome::Kind::wait) {
            i++;
            continue;
        }
        pipe.parked.erase(pipe.parked.begin() + static_cast<ptrdiff_t>(std::exchange(i, 0)));
        hooks_.answer(*thread, call, outcome.result);
        drain(pipe);
    }
    if (!pipe.unread().empty() && !idle_check_.is_set()) idle_check_.ring_in(kIdle);
}

// Forwarded writes end by themselves, since home has enlarged the pipe. A forwarded read needs data to end.
void LocalPipes::drain(Pipe& pipe) {
    if (pipe.phase != Phase::draining) return;
    auto calls = calls_at_home(pipe.offer);
    if (calls.writes || (calls.reads && (pipe.has_spilled || pipe.buffer.empty()))) return;
    if (calls.reads) {
        outbox_.add(PipeData{pipe.offer.id, pipe.buffer});
        pipe.buffer.clear();
        pipe.has_spilled = true;
    } else {
        outbox_.add(TakePipe{pipe.offer.id});
        pipe.phase = Phase::taking;
    }
    outbox_.send_now();
}

void LocalPipes::on_reply(HomePid pid, int fd) {
    auto end = ends_.find({pid, fd});
    if (end == ends_.end()) return;
    auto& pipe = pipes_.at(end->second.id);
    pipe.has_spilled = false;
    advance(pipe);
}

void LocalPipes::on_data(const PipeData& taken) {
    auto found = pipes_.find(taken.id);
    if (found == pipes_.end() || found->second.phase != Phase::taking) return;
    auto& pipe = found->second;
    pipe.buffer.insert(pipe.buffer.begin(), taken.data.begin(), taken.data.end());
    pipe.phase = Phase::local;
    advance(pipe);
}

void LocalPipes::give_back(Id id) {
    if (auto found = pipes_.find(id); found != pipes_.end())
        for (const auto& end : found->second.offer.ends) hooks_.end_loans(end.pid);
    auto entry = pipes_.extract(id);
    if (!entry) return;
    const auto& pipe = entry.mapped();
    for (const auto& end : pipe.offer.ends) ends_.erase({end.pid, end.fd});
    outbox_.add(ReturnPipe{id, pipe.phase == Phase::local, pipe.unread()});
    outbox_.send_now();
    for (const auto& parked : pipe.parked) hooks_.forward(parked);
}

void LocalPipes::give_back(HomePid pid, const DescriptorUse& use) {
    std::vector<Id> ids;
    for (auto end = ends_.lower_bound({pid, 0}); end != ends_.end() && end->first.first == pid; ++end)
        if (use.concerns(end->first.second)) ids.push_back(end->second.id);
    for (auto id : ids) give_back(id);
}

std::vector<ParkedCall> LocalPipes::take_parked(HomePid pid) {
    std::vector<ParkedCall> taken;
    for (auto& [id, pipe] : pipes_)
        std::erase_if(pipe.parked, [&](const ParkedCall& parked) {
            const auto* thread = guests_.thread(parked.tid);
            bool is_meant = thread && thread->process->pid == pid;
            if (is_meant) taken.push_back(parked);
            return is_meant;
        });
    return taken;
}

Loan LocalPipes::lend(HomePid pid, int fd) {
    auto& end = ends_.at({pid, fd});
    auto& pipe = pipes_.at(end.id);
    auto is_rival = [&](const ParkedCall& parked) {
        return (DescriptorUse::of(parked.call.nr, parked.call.args).kind == DescriptorUse::Kind::writes) == end.writes;
    };
    if (pipe.phase != Phase::local || std::ranges::any_of(pipe.parked, is_rival)) return {};
    if (!end.writes) {
        if (std::ranges::count(pipe.offer.ends, false, &PipeEnd::writes) != 1) return {};
        return {.may = OMX_MAY_READ | OMX_IS_STREAM,
                .offset = pipe.total_read,
                .size = pipe.total_read + std::ssize(pipe.unread()),
                .source = ~end.id};
    }
    if (!pipe.has_room(OMX_WRITTEN_BYTES)) return {};
    end.has_credit = true;
    pipe.lent += OMX_WRITTEN_BYTES;
    return {.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = OMX_WRITTEN_BYTES};
}

View LocalPipes::peek(HomePid pid, int fd, uint32_t bytes) const {
    auto unread = pipes_.at(ends_.at({pid, fd}).id).unread();
    return unread.first(std::min<size_t>(unread.size(), bytes));
}

void LocalPipes::end_loans(HomePid pid) {
    for (auto at = ends_.lower_bound({pid, 0}); at != ends_.end() && at->first.first == pid; ++at) {
        auto& end = at->second;
        if (!std::exchange(end.has_credit, false)) continue;
        pipes_.at(end.id).lent -= OMX_WRITTEN_BYTES;
        stirred_.insert(end.id);
    }
}

bool LocalPipes::replay(HomePid pid, const omx_record& record, View written) {
    const auto& end = ends_.at({pid, record.fd});
    auto& pipe = pipes_.at(end.id);
    auto unread = pipe.unread().size();
    if (pipe.phase != Phase::local || record.nr != (end.writes ? SYS_write : SYS_read)) return false;
    if (end.writes ? unread + written.size() > kReservedPipeBytes : record.amount > unread) return false;
    end.writes ? pipe.append(written) : pipe.take(record.amount);
    stirred_.insert(end.id);
    return true;
}

void LocalPipes::wake() {
    for (auto id : std::exchange(stirred_, {}))
        if (auto found = pipes_.find(id); found != pipes_.end()) advance(found->second);
}

// Data that no guest reads may be meant for a reader that home could not see.
void LocalPipes::return_idle() {
    std::vector<Id> idle;
    for (auto& [id, pipe] : pipes_) {
        if (pipe.unread().empty()) continue;
        if (std::exchange(pipe.was_read, false))
            idle_check_.ring_in(kIdle);
        else
            idle.push_back(id);
    }
    for (auto id : idle) give_back(id);
}

// Home's enlarged pipe counts against the user's allowance.
void LocalPipes::return_quiet() {
    std::vector<Id> quiet;
    for (auto& [id, pipe] : pipes_)
        if (std::exchange(pipe.read_at_last_check, pipe.total_read) == pipe.total_read) quiet.push_back(id);
    for (auto id : quiet) give_back(id);
    if (!pipes_.empty()) quiet_check_.ring_in(kQuiet);
}

}  // namespace omx
