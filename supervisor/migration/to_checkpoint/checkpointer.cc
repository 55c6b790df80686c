#include "supervisor/migration/to_checkpoint/checkpointer.h"

#include <sys/syscall.h>

#include "loader/image/image_check.h"
#include "loader/pages/family.h"
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "protocol/cluster/wrong_supervisor.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/to_checkpoint/unshared_memory.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

using namespace checkpoint;

namespace {
constexpr double kLeastBookedPause = 0.025;
// Home decrypts, hashes and stores pages at this rate, while the node is at work on later ones.
constexpr double kStoredBytesPerS = 400e6;
}  // namespace

// The node knows no checkpoint of a guest that was forked there, or has come from another node. It need not send what
// the family's store has.
void Checkpointer::offer_family_pages(HomePid pid, Protection& guest) {
    constexpr uint64_t kBytesPerFrame = 16 << 20;
    auto lineage_in = [](const Protection& each) {
        return each.pages && each.pages->shared_bytes() ? each.pages->family()->lineage() : 0;
    };
    uint64_t lineage = 0;
    for (const auto& [other, relative] : protections_.all()) {
        if (guest.pages || guest.epoch || !lineage_in(*relative)) continue;
        if (!lineage) lineage = lineage_of(pid);
        if (lineage == lineage_in(*relative) && protections_.store_of(guest))
            present(guest.pages).start_from(present(relative->pages));
    }
    if (!lineage_in(guest)) return;
    const auto& pages = present(guest.pages);
    guest.base = ++last_number_;
    Link::Together together(link_);
    for (auto [start, end] : pages.ranges()) {
        for (auto at = start; at < end; at += kBytesPerFrame) {
            send(Digests{pid, guest.base, pages.family()->seed(), at,
                         pages.digests({at, std::min(end, at + kBytesPerFrame)})});
        }
    }
}

void Checkpointer::start(Process& p, CheckpointPurpose purpose, std::optional<double> longest_s) {
    auto& guest = *protections_.find(p.pid);
    guest.was_accessed = false;
    if (!guest.base) offer_family_pages(p.pid, guest);
    auto& attempt = attempts_[p.pid] = {.number = ++last_number_, .purpose = purpose, .began = monotonic_seconds()};
    if (longest_s && guest.schedule.expected_pause() > kLeastBookedPause) {
        attempt.booked_s = guest.schedule.expected_pause();
        protections_.ledger().book_link(attempt.began, attempt.booked_s);
    }
    bool has_repeats = guest.epoch && !guest.epoch->undo.repeats().is_empty();
    Request request{.pid = p.pid,
                    .number = attempt.number,
                    .base = guest.base,
                    .longest_us = longest_s ? static_cast<uint64_t>(*longest_s * 1e6) : kNoLimit,
                    .bytes_per_s = static_cast<uint64_t>(bytes_per_s_),
                    .skips_idle_guest = purpose == CheckpointPurpose::periodic && !has_repeats};
    // An effect has to wait for the last page, so a guest that is about to make one gains nothing from a snapshot.
    attempt.may_be_live = guest.mode != RecoverMode::always && purpose != CheckpointPurpose::before_call;
    send(attempt.may_be_live ? FromHome(LiveRequest{request}) : FromHome(request));
}

void Checkpointer::send(const FromHome& message) { link_.send(FrameType::checkpoint, 0, to_bytes(message)); }

Checkpointer::Attempt Checkpointer::close(HomePid pid) {
    auto attempt = std::move(attempts_.extract(pid).mapped());
    double used_s = static_cast<double>(attempt.bytes) / bytes_per_s_;
    if (attempt.purpose != CheckpointPurpose::forced && std::max(attempt.booked_s, used_s) > kLeastBookedPause)
        protections_.ledger().book_link(monotonic_seconds(), used_s - attempt.booked_s);
    const double pause = attempt.resumed.value_or(monotonic_seconds()) - attempt.began;
    const double at_home = static_cast<double>(attempt.bytes) / kStoredBytesPerS;
    if (attempt.purpose != CheckpointPurpose::forced)
        protections_.budgets().charge(pid, pause + attempt.snapshot_cost() + at_home);
    return attempt;
}

double Checkpointer::Attempt::snapshot_cost() const {
    const uint64_t cost_us = resumed ? hashed_bytes / kHashedBytesPerUs + bytes / kCopiedBytesPerUs : 0;
    return static_cast<double>(cost_us) / 1e6;
}

void Checkpointer::answer(HomePid pid, const MovedFrame& outcome) {
    for (auto [each, end] = clients_.equal_range(pid); each != end; ++each)
        control_.send(each->second, FrameType::moved, outcome);
    clients_.erase(pid);
}

// The guest goes on, and its previous checkpoint still holds.
void Checkpointer::give_up(Process& p, const std::string& why) {
    if (attempts_.contains(p.pid)) {
        auto attempt = close(p.pid);
        auto& guest = *protections_.find(p.pid);
        double now = monotonic_seconds();
        guest.obstacle = why;
        guest.schedule.on_failed(now, attempt.resumed ? 0 : now - attempt.began);
        if (guest.pages) guest.pages->abort();
        if (attempt.may_be_live) send(Cancel{p.pid, attempt.number});
        protections_.fall_back(p);
        answer(p.pid, {.step = MovedFrame::Step::failed, .text = why});
    }
    if (p.homecoming && p.homecoming->is_checkpoint()) incoming_.abort(p, why);
}

void Checkpointer::refuse(Process& p, const Error& why) {
    protections_.find(p.pid)->secrecy.on_refusal(why);
    give_up(p, why.what);
}

// ---- the image ----

void Checkpointer::on_image(Process& p, const HomecomingFrame& frame) {
    auto attempt = attempts_.find(p.pid);
    if (attempt == attempts_.end() || attempt->second.made) return give_up(p, "no checkpoint was asked for");
    Bytes body(frame.image.begin(), frame.image.end());
    auto image = Image::decode(View(body));
    if (!image) return session_.link_lost(image.error());
    if (image->pid != p.pid) return session_.link_lost({"the node sent another process's image as a checkpoint"});
    kept_.restore_sharing(*image);
    for (auto& [tid, t] : p.threads)
        if (t->stands) interrupt(*t);
    // The node refuses to send the pages of a guest that shares memory with another.
    if (auto adopted = adopt_unshared_memory(*image, shared_, table_, true); !adopted)
        return refuse(p, adopted.error());
    auto made = Checkpoint::of(std::move(*image), std::move(body), kept_);
    if (!made) return refuse(p, made.error());
    attempt->second.regions = made->image.regions;
    attempt->second.expected_bytes = p.homecoming->expected_bytes;
    made->monotonic = frame.monotonic;
    attempt->second.made = std::move(*made);
    leave_calls(p);
    go_on(p);
}

// Whether the deputy is as the image needs it. Only calls that may last and cannot be interrupted go on.
Result<bool> Checkpointer::is_settled(Process& p, const Image& image) {
    const auto& guest = *protections_.find(p.pid);
    for (auto& [tid, t] : p.threads) {
        const auto& call = t->call;
        if (call.has_ended()) continue;
        if (t->exit_expected || call.is_given_back() || (call.is_posted() && !goes_on_alone(*t))) return false;
        auto queued = call.queued() ? peek_call(View(call.queued()->body)) : fail("");
        if (call.is_idle() && (!t->told.waiting.empty() || (queued && queued->nr == SYS_exit))) {
            syscalls_.run_waiting(*t);
            return false;
        }
        if (!std::ranges::count(image.threads, tid, &ThreadState::tid) && !guest.defers_exit_of(tid))
            return fail(fmt::format("thread {} is not in its image", tid.value));
    }
    auto is_here = [&](const ThreadState& s) {
        return p.threads.contains(s.tid) && !p.threads.at(s.tid)->call.has_ended();
    };
    if (!std::ranges::all_of(image.threads, is_here)) return fail("its threads are not those of its image");
    // A call that was under way when the image came may have changed this.
    if (!image.threads.empty()) OMX_TRY(check_dumpable(image.threads.front().tid));
    return true;
}

void Checkpointer::go_on(Process& p) {
    auto found = attempts_.find(p.pid);
    if (found == attempts_.end() || !found->second.made || p.state.is_guest_gone() ||
        p.homecoming->state.phase() != MigrationPhase::dumping)
        return;
    auto pid = p.pid;
    auto is_ready = is_settled(p, present(found->second.made).image);
    if (!is_ready) return give_up(p, is_ready.error().what);
    if (!*is_ready) return;
    auto& guest = *protections_.find(pid);
    auto store = protections_.store_of(guest);
    if (!store) return give_up(p, store.error().what);
    if (auto locked = (*store)->keep_in_memory(present(found->second.made).locked_ranges()); !locked)
        return refuse(p, locked.error());
    // A refusal now saves the transfer.
    uint64_t growth =
        p.homecoming->expected_bytes - std::min(p.homecoming->expected_bytes, (*store)->committed_bytes());
    if (auto room = (*store)->reserve(growth, protections_.disk_budget_of(guest)); !room)
        return give_up(p, room.error().what);
    p.homecoming->state.advance(MigrationPhase::transferring);
    found->second.transfer_began = monotonic_seconds();
    link_.send(FrameType::ready, 0, ReadyFrame{pid, present(found->second.made).unmappable_files()});
}

// ---- the pages ----

void Checkpointer::on_frame(View body) {
    if (!codec::for_each<FromNode>(body, [this](const auto& message) { return take(message); }))
        session_.link_lost({"the node sent a checkpoint frame that makes no sense"});
}

// Pages of an attempt that has been given up may still be under way.
Checkpointer::Attempt* Checkpointer::receiving(HomePid pid, Number number) {
    auto found = attempts_.find(pid);
    const auto* p = table_.process(pid);
    if (found == attempts_.end() || found->second.number != number || !p || p->state.is_guest_gone()) return nullptr;
    bool is_receiving = found->second.resumed || (p->homecoming && p->homecoming->is_checkpoint() &&
                                                  p->homecoming->state.phase() == MigrationPhase::transferring);
    return is_receiving ? &found->second : nullptr;
}

bool Checkpointer::take(const Declined& declined) {
    auto found = attempts_.find(declined.pid);
    if (found == attempts_.end() || found->second.number != declined.number) return true;
    if (found->second.made) return false;
    close(declined.pid);
    auto& guest = *protections_.find(declined.pid);
    guest.schedule.on_declined(monotonic_seconds(), static_cast<double>(declined.expected_us) / 1e6);
    if (declined.expected_us) guest.misses = 0;
    return true;
}

bool Checkpointer::take(const Pages& pages) {
    if (pages.address % kPage || pages.data.size() % kPage || pages.address > kUserEnd) return false;
    auto* attempt = receiving(pages.pid, pages.number);
    if (!attempt) return true;
    if (!lies_in_memory(attempt->regions, pages.address, pages.address + pages.data.size())) return false;
    auto& guest = *protections_.find(pages.pid);
    attempt->bytes += pages.data.size();
    if (auto written = present(guest.pages).write(pages.address, pages.data, protections_.disk_budget_of(guest));
        !written)
        refuse(*table_.process(pages.pid), written.error());
    return true;
}

bool Checkpointer::take(const Dropped& dropped) {
    return !receiving(dropped.pid, dropped.number) ||
           present(protections_.find(dropped.pid)->pages).drop({dropped.start, dropped.end});
}

bool Checkpointer::take(const Shared& shared) {
    const auto* attempt = receiving(shared.pid, shared.number);
    if (!attempt) return true;
    Ranges pages;
    for (auto [start, end] : shared.pages) {
        if (start % kPage || end % kPage || start >= end || (!pages.empty() && start < pages.back().end)) return false;
        pages.push_back({start, end});
    }
    // The size of the family's index follows from this claim, and room for so much has been found on the disk.
    if (bytes_of(pages) / 2 <= attempt->expected_bytes)
        protections_.share_pages(shared.pid, present(protections_.find(shared.pid)->pages), std::move(pages));
    return true;
}

bool Checkpointer::take(const End& end) {
    auto* attempt = receiving(end.pid, end.number);
    if (!attempt) return true;
    if (end.base && end.base != protections_.find(end.pid)->base) return false;
    auto& p = *table_.process(end.pid);
    if (attempt->resumed)
        commit_snapshot(p, end.base != 0);
    else if (auto finished = finish_image(p, *attempt); !finished)
        give_up(p, finished.error().what);
    else
        commit(p, end.base != 0);
    return true;
}

Status Checkpointer::finish_image(Process& p, Attempt& attempt) {
    // The node may have read a page before it was written.
    if (protections_.find(p.pid)->was_accessed) return fail(std::string(kMemoryWasAccessed));
    return present(attempt.made).note_threads(p);
}

bool Checkpointer::take(const SnapshotTaken& taken) {
    auto* attempt = receiving(taken.pid, taken.number);
    if (!attempt) return true;
    if (!attempt->may_be_live || attempt->resumed) return false;
    auto& p = *table_.process(taken.pid);
    auto& guest = *protections_.find(p.pid);
    // A call that goes on would belong to two checkpoints in different ways, so then the guest waits for the pages.
    auto is_in_call = [](const auto& each) { return each.second->call.has_guest_call(); };
    if (guest.epoch && (!guest.epoch->undo.is_at_rest() || std::ranges::any_of(p.threads, is_in_call))) return true;
    if (auto finished = finish_image(p, *attempt); !finished) return give_up(p, finished.error().what), true;
    protections_.expose_intruded();
    double now = monotonic_seconds();
    attempt->resumed = now;
    attempt->hashed_bytes = std::min(taken.bytes_to_hash, attempt->expected_bytes);
    guest.schedule.on_taken(now, now - attempt->began);
    guest.misses = 0;
    guest.epoch = Epoch::awaiting_pages(std::move(present(attempt->made)), std::exchange(guest.epoch, std::nullopt));
    incoming_.abort(p, "");
    return true;
}

bool Checkpointer::take(const SnapshotLost& lost) {
    if (receiving(lost.pid, lost.number)) give_up(*table_.process(lost.pid), "its node has given up its snapshot");
    return true;
}

Checkpointer::Attempt Checkpointer::commit_pages(Process& p, bool keeps_base) {
    constexpr uint64_t kBytesToMeasure = 2 << 20;
    // The time includes hashing what has not changed, so a small increment says nothing about the link.
    if (const auto& under_way = attempts_.at(p.pid);
        under_way.bytes >= std::max(kBytesToMeasure, under_way.expected_bytes / 2))
        bytes_per_s_ = static_cast<double>(under_way.bytes) / (monotonic_seconds() - under_way.transfer_began);
    auto attempt = close(p.pid);
    auto& guest = *protections_.find(p.pid);
    present(guest.pages).commit(keeps_base);
    guest.base = attempt.number;
    return attempt;
}

// If the guest has been exposed meanwhile, the pages still make its next checkpoint smaller.
void Checkpointer::commit_snapshot(Process& p, bool keeps_base) {
    auto attempt = commit_pages(p, keeps_base);
    auto& guest = *protections_.find(p.pid);
    guest.schedule.on_snapshot_cost(attempt.snapshot_cost());
    guest.obstacle.clear();
    if (guest.epoch) guest.epoch->on_last_page(), guest.exposed_by = guest.exposing_call = {};
    // A command that came later wants a newer checkpoint.
    if (attempt.purpose != CheckpointPurpose::forced) return;
    answer(p.pid, {.step = MovedFrame::Step::done,
                   .bytes = attempt.bytes,
                   .still_us = static_cast<uint64_t>((present(attempt.resumed) - attempt.began) * 1e6)});
}

void Checkpointer::commit(Process& p, bool keeps_base) {
    auto pid = p.pid;
    double now = monotonic_seconds();
    auto attempt = commit_pages(p, keeps_base);
    auto* guest = protections_.find(pid);
    guest->schedule.on_taken(now, now - attempt.began);
    if (attempt.purpose != CheckpointPurpose::before_call && guest->mode != RecoverMode::always) guest->misses = 0;
    if (guest->epoch && (!guest->deferred.empty() || !guest->epoch->output.is_empty())) guest->misses = 0;
    guest->schedule.count_storm(guest->epoch && guest->epoch->checkpoint.calls.has_met_signal() &&
                                attempt.began - guest->epoch->checkpoint.taken_at <
                                    CheckpointSchedule::kQuiet + now - attempt.began);
    record_event(FlightEvent::migration_commit, pid.value);
    protections_.end_epoch(p);
    syscalls_.see_to_told();
    answer(pid, {.step = MovedFrame::Step::done,
                 .bytes = attempt.bytes,
                 .still_us = static_cast<uint64_t>((now - attempt.began) * 1e6)});
    guest = protections_.find(pid);
    if (!guest || !p.homecoming) return;
    guest->begin_epoch(std::move(present(attempt.made)));
    incoming_.abort(p, "");
}

void Checkpointer::join(MigrationRegistry& registry) {
    // A migration has taken the checkpoint's place, or has ended it.
    auto resume = [this](Process& p, Resumption how) {
        if (how == Resumption::stayed_on_node ? stops(p.pid) : is_busy_with(p.pid)) {
            close(p.pid);
            if (auto* guest = protections_.find(p.pid); guest && guest->pages) guest->pages->abort();
        }
        if (how == Resumption::came_home) answer(p.pid, {.step = MovedFrame::Step::done, .text = "home"});
    };
    auto forget = [this](Process& p, ProgramEnd end) {
        if (attempts_.contains(p.pid)) close(p.pid);
        const char* why = end == ProgramEnd::exec ? "it has executed another program" : "it has ended";
        answer(p.pid, {.step = MovedFrame::Step::failed, .text = p.state.is_handing_over() ? kChangesSupervisor : why});
    };
    auto quiesce = [this](Process& p, const MigrationState&) {
        if (is_busy_with(p.pid) && !stops(p.pid)) give_up(p, "it has begun to move");
        return Status();
    };
    registry.add({.quiesce = quiesce, .resume = resume, .forget = forget});
}

}  // namespace omx
