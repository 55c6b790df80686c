#include "remote/checkpoints/checkpoint_source.h"

#include "loader/image/image_check.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "loader/pages/family.h"
#include "protocol/base/present.h"
#include "protocol/wire/reasons.h"
#include "remote/process/guest_registry.h"

namespace omx {

using namespace checkpoint;

namespace {

constexpr uint64_t kHashedBytesPerUs = 2500, kLeastPauseUs = 2000, kIdleTicks = 20;

uint64_t cpu_ticks_of(HomePid pid) {
    TaskStat stat(pid);
    return stat[TaskStat::user] + stat[TaskStat::system];
}

// By a sample, while the guest runs.
uint64_t unchanged_bytes(GuestProcess& p, const CheckpointDigests& digests) {
    constexpr size_t kPagesPerSample = 32, kMostSamples = 200;
    auto addresses = digests.sample(std::min<size_t>(digests.page_count() / kPagesPerSample + 1, kMostSamples));
    std::array<std::byte, kPage> page{};
    p.memory.through(HomeTid(*p.threads.rbegin()));
    auto same = std::ranges::count_if(addresses, [&](uint64_t address) {
        return p.memory.read(GuestAddr(address), page) == page.size() && digests.has(address, page);
    });
    p.memory.take_missing();
    p.memory.take_met_remote();
    return addresses.empty() ? 0 : digests.page_count() * kPage * static_cast<uint64_t>(same) / addresses.size();
}

uint64_t expected_pause_us(GuestProcess& p, const std::optional<CheckpointDigests>& digests, uint64_t bytes_per_s) {
    TaskStatus status(HomeTid(*p.threads.rbegin()));
    uint64_t bytes = (status.number("RssAnon").value_or(0) + status.number("VmSwap").value_or(0)) << 10;
    uint64_t changed = bytes - std::min(bytes, digests ? unchanged_bytes(p, *digests) : 0);
    return kLeastPauseUs + bytes / kHashedBytesPerUs + changed / std::max<uint64_t>(bytes_per_s / 1000, 1) * 1000;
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

bool CheckpointSource::take(const Digests& told) {
    if (told.address % kPage || told.address > kUserEnd || told.number == 0) return false;
    const auto* p = guests_.process(told.pid);
    if (!p) return true;
    auto& record = records_[told.pid];
    if (std::exchange(record.number, told.number) != told.number || !record.digests) record.digests.emplace(told.seed);
    record.digests->add(told.address, told.digests);
    return true;
}

bool CheckpointSource::take(const Request& request) {
    auto decline = [&](uint64_t expected_us) {
        send(Declined{request.pid, request.number, expected_us}, Link::Priority::urgent);
        return true;
    };
    auto* p = guests_.process(request.pid);
    if (!p || p->stage != Process::Stage::running || p->killed || p->threads.empty() || p->homing || p->going_ahead ||
        p->arrival || p->lender.value || (p->landing && p->landing->come))
        return decline(0);
    auto& record = records_[request.pid];
    if (record.number != request.base || request.base == 0) record = {};
    if (request.skips_idle_guest && cpu_ticks_of(p->pid) < record.cpu_ticks + kIdleTicks) return decline(0);
    if (request.longest_us != kNoLimit)
        if (auto us = expected_pause_us(*p, record.digests, request.bytes_per_s); us > request.longest_us)
            return decline(us);
    record.request = request;
    record.has_pass_begun = false;
    record.request.base = record.number;
    freeze_({request.pid, std::string(kTakesCheckpoint)});
    return true;
}

void CheckpointSource::send_shared(const Request& request) {
    if (estimate_shared_bytes(request.pid) == 0) return;
    Shared message{request.pid, request.number, {}};
    for (auto [start, end] : shared_pages(request.pid, OtherSide::of(request.pid, true).family.rooms))
        if (message.pages.size() < Shared::kMaxRanges) message.pages.push_back({start, end});
    if (!message.pages.empty()) send(message, Link::Priority::bulk);
}

void CheckpointSource::send_changed(Record& record, PageSource::Run run) {
    size_t begin = 0;
    for (size_t at = 0; at <= run.bytes.size(); at += kPage) {
        if (at < run.bytes.size() && present(record.digests).visit(run.address + at, run.bytes.subspan(at, kPage)))
            continue;
        if (at > begin)
            send(Pages{record.request.pid, record.request.number, run.address + begin,
                       run.bytes.subspan(begin, at - begin)},
                 Link::Priority::bulk);
        begin = at + kPage;
    }
}

Result<bool> CheckpointSource::send_some(const Process& p, PageSource& source) {
    constexpr size_t kRunBytes = 124 << 10, kBytesPerTurn = 1 << 20;
    auto& record = records_[p.pid];
    const auto& request = record.request;
    record.number = 0;
    if (!record.digests) record.digests.emplace(new_digest_seed());
    Link::Together together(link_);
    if (!std::exchange(record.has_pass_begun, true) && features_.has(Feature::families)) send_shared(request);
    for (size_t bytes = 0; bytes < kBytesPerTurn;) {
        auto run = source.next(kRunBytes);
        if (!run) return std::unexpected(run.error());
        if (const auto& pages = *run) {
            bytes += std::max<size_t>(pages->bytes.size(), kPage);
            send_changed(record, *pages);
            continue;
        }
        for (auto [start, end] : record.digests->finish_pass())
            send(Dropped{p.pid, request.number, start, end}, Link::Priority::bulk);
        send(End{p.pid, request.number, request.base}, Link::Priority::bulk);
        record.number = request.number;
        record.cpu_ticks = cpu_ticks_of(p.pid);
        return true;
    }
    return false;
}

void CheckpointSource::join(GuestRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd) { records_.erase(p.pid); }});
}

}  // namespace omx
