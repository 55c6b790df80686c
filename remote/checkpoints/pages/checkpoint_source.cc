#include "remote/checkpoints/pages/checkpoint_source.h"

#include "loader/image/image_check.h"
#include "loader/os/task_stat.h"
#include "loader/pages/family.h"
#include "protocol/base/present.h"
#include "protocol/wire/reasons.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

using namespace checkpoint;

namespace {

constexpr uint64_t kScannedBytesPerUs = 100'000, kForkedBytesPerUs = 50'000, kLeastPauseUs = 2000, kIdleTicks = 20;
// Fewer bytes are hashed and sent in about the time that it takes to set up a snapshot, or to find a family.
constexpr uint64_t kFewBytes = 4 << 20;

uint64_t cpu_ticks_of(HomePid pid) {
    TaskStat stat(pid);
    return stat[TaskStat::user] + stat[TaskStat::system];
}

// A child may have been forked while the guest was freezing.
bool shares_memory(const GuestProcess& p, const Guests& guests) {
    if (!std::ranges::count(p.homing->regions, RegionKind::shared_anonymous, &Region::kind)) return false;
    auto its = shared_memory_of(HomePid(*p.threads.rbegin()));
    return p.homing->then || std::ranges::any_of(guests.processes(), [&](const auto& other) {
               if (other.first == p.pid || other.second->threads.empty()) return false;
               auto theirs = shared_memory_of(HomePid(*other.second->threads.rbegin()));
               return std::ranges::find_first_of(theirs, its) != theirs.end();
           });
}

}  // namespace

bool CheckpointSource::on_frame(View body) {
    return codec::for_each<FromHome>(body, [this](const auto& message) { return take(message); });
}

void CheckpointSource::send(const FromNode& message, Link::Priority priority) {
    body_.clear();
    codec::append(body_, message);
    link_.send(FrameType::checkpoint, 0, View(body_), priority);
}

// The semaphores of a pool are remote memory. Its worker needs a checkpoint for each task, and could not afford a first
// one that reads everything.
void CheckpointSource::on_arrival(Thread& t) {
    if (setup_.write_tracking && setup_.features.has(Feature::checkpoints) && t.process->memory.remote_file)
        records_[t.process->pid].pages.track_from_arrival(t);
}

bool CheckpointSource::take(const Digests& told) {
    if (told.address % kPage || told.address > kUserEnd || told.number == 0) return false;
    end_snapshot(told.pid);
    if (guests_.process(told.pid)) records_[told.pid].pages.add(told);
    return true;
}

bool CheckpointSource::take(const Cancel& cancel) {
    if (auto found = records_.find(cancel.pid);
        found != records_.end() && found->second.request.number == cancel.number)
        end_snapshot(cancel.pid);
    return true;
}

// The fork copies all page tables, so it pays only if enough has changed.
bool CheckpointSource::wants_snapshot(const Record& record, const ChangedPages::Estimate& size) const {
    return record.may_be_live && size.to_hash > std::max(kFewBytes, size.bytes / 256) &&
           snapshots_.has_room_for(record.request.pid, size.bytes);
}

uint64_t CheckpointSource::expected_cost_us(Process& p, const Record& record) const {
    auto size = record.pages.estimate(p);
    uint64_t us = kLeastPauseUs + size.bytes / kScannedBytesPerUs + size.to_hash / kHashedBytesPerUs;
    if (wants_snapshot(record, size)) return us + size.bytes / kForkedBytesPerUs + size.to_send / kCopiedBytesPerUs;
    return us + size.to_send / std::max<uint64_t>(record.request.bytes_per_s / 1000, 1) * 1000;
}

bool CheckpointSource::take(const Request& request, bool may_be_live) {
    auto decline = [&](uint64_t expected_us) {
        send(Declined{request.pid, request.number, expected_us}, Link::Priority::urgent);
        return true;
    };
    auto* p = guests_.process(request.pid);
    if (!p || p->stage != Process::Stage::running || p->killed || p->threads.empty() || p->homing || p->going_ahead ||
        p->arrival || p->lender.value)
        return decline(0);
    end_snapshot(request.pid);
    auto& record = records_[request.pid];
    record.request = request;
    record.request.base = record.pages.compare_with(request.base);
    record.may_be_live = may_be_live;
    if (!record.request.base) record.cpu_ticks = 0;
    if (request.skips_idle_guest && cpu_ticks_of(p->pid) < record.cpu_ticks + kIdleTicks) return decline(0);
    if (request.longest_us != kNoLimit)
        if (auto us = expected_cost_us(*p, record); us > request.longest_us) return decline(us);
    freeze_({request.pid, std::string(kTakesCheckpoint)});
    return true;
}

void CheckpointSource::send_shared(const Request& request) {
    if (estimate_shared_bytes(request.pid) == 0) return;
    Shared message{request.pid, request.number, {}};
    auto rooms = rooms_in(guests_.process(request.pid)->homing->regions);
    for (auto [start, end] : shared_pages(request.pid, family_of(request.pid, rooms).rooms))
        if (message.pages.size() < Shared::kMaxRanges) message.pages.push_back({start, end});
    if (!message.pages.empty()) send(message, Link::Priority::bulk);
}

void CheckpointSource::send_changed(Record& record, PageSource::Run run) {
    while (!run.bytes.empty())
        if (auto changed = record.pages.take_changed(run); !changed.bytes.empty())
            send(Pages{record.request.pid, record.request.number, changed.address, changed.bytes},
                 Link::Priority::bulk);
}

Status CheckpointSource::begin_pass(Process& p) {
    if (shares_memory(p, guests_)) return fail("it shares memory with another process");
    auto& record = records_[p.pid];
    auto& thread = *guests_.thread(HomeTid(*p.threads.begin()));
    auto size = record.pages.begin_pass(thread, setup_.write_tracking);
    record.bytes_to_hash = size.to_hash;
    record.cpu_ticks = cpu_ticks_of(p.pid);
    if (size.to_hash > kFewBytes && setup_.features.has(Feature::families)) send_shared(record.request);
    if (wants_snapshot(record, size)) take_snapshot(thread, record);
    return {};
}

// If that fails, all pages are read from the frozen guest.
void CheckpointSource::take_snapshot(GuestThread& t, Record& record) {
    auto& homing = *t.process->homing;
    std::vector<PageRange> now, later;
    for (const auto& range : homing.own) {
        const auto& region = *std::ranges::upper_bound(homing.regions, range.start, {}, &Region::end);
        (is_in_snapshot(region) && !range.everything ? later : now).push_back(range);
    }
    auto id = snapshots_.take(t, homing.regions);
    auto source = id ? PageSource::open(*id, later) : fail("");
    if (!source) return snapshots_.end(t.process->pid);
    record.snapshot = std::move(*source);
    homing.own = std::move(now);
}

void CheckpointSource::end_snapshot(HomePid pid) {
    auto found = records_.find(pid);
    if (found == records_.end() || !found->second.snapshot) return;
    if (std::erase(live_, pid)) send(SnapshotLost{pid, found->second.request.number}, Link::Priority::urgent);
    found->second.snapshot.reset();
    snapshots_.end(pid);
}

// True: the source is at its end.
Result<bool> CheckpointSource::send_part(Record& record, PageSource& source) {
    constexpr size_t kRunBytes = 124 << 10, kBytesPerTurn = 1 << 20;
    for (size_t bytes = 0; bytes < kBytesPerTurn;) {
        auto run = OMX_VALUE(source.next(kRunBytes));
        const auto& pages = run;
        if (!pages) return true;
        bytes += std::max<size_t>(pages->bytes.size(), kPage);
        send_changed(record, *pages);
    }
    return false;
}

void CheckpointSource::send_end(Record& record) {
    const auto& request = record.request;
    for (auto [start, end] : record.pages.finish_pass(request.number))
        send(Dropped{request.pid, request.number, start, end}, Link::Priority::bulk);
    send(End{request.pid, request.number, request.base}, Link::Priority::bulk);
}

Result<bool> CheckpointSource::send_some(const Process& p, PageSource& source) {
    auto& record = records_[p.pid];
    Link::Together together(link_);
    auto is_done = send_part(record, source);
    if (!is_done || !*is_done) return is_done;
    if (!record.snapshot) return send_end(record), true;
    send(SnapshotTaken{p.pid, record.request.number, record.bytes_to_hash}, Link::Priority::urgent);
    live_.push_back(p.pid);
    return true;
}

// The queue stays short, because the pages of a frozen guest would wait behind it.
bool CheckpointSource::send_from_snapshots() {
    if (live_.empty() || link_.queued_bytes() > 0) return false;
    auto pid = live_.front();
    auto& record = records_.at(pid);
    {
        Link::Together together(link_);
        auto is_done = snapshots_.is_alive(pid) ? send_part(record, present(record.snapshot)) : fail("");
        // The memory of a snapshot that has been killed looks empty.
        if (is_done && *is_done && snapshots_.is_alive(pid)) send_end(record), std::erase(live_, pid);
        if (!is_done || *is_done) end_snapshot(pid);
    }
    return !live_.empty() && link_.queued_bytes() == 0;
}

void CheckpointSource::yield_to_precopy(HomePid pid) {
    end_snapshot(pid);
    if (auto found = records_.find(pid); found != records_.end()) found->second.pages.stop_tracking();
}

void CheckpointSource::join(GuestRegistry& registry) {
    auto resume = [this](Process& p, Resumption) {
        if (!std::ranges::count(live_, p.pid)) end_snapshot(p.pid);
    };
    registry.add({.quiesce = [this](Process& p, const MigrationState&) { return end_snapshot(p.pid), Status(); },
                  .resume = resume,
                  .forget = [this](Process& p, ProgramEnd) { end_snapshot(p.pid), records_.erase(p.pid); }});
}

}  // namespace omx
