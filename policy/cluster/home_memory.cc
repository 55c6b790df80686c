#include "policy/cluster/home_memory.h"

#include <cmath>

namespace omx {
namespace {

constexpr double kLookAgainS = 5, kForgetS = 15;

}  // namespace

void HomeMemory::update(ProcessHistory& history, double now) {
    for (auto& [id, domain] : domains_) domain.awaited_bytes = 0;
    for (auto& [pid, record] : history.all()) {
        if (!record.client && !record.moving) continue;
        auto known = domains_.find(record.domain);
        if (now >= record.domain_until || known == domains_.end() || known->second.sampled < now) {
            auto status = measure_(pid);
            record.domain = status.domain;
            record.domain_until = now + kLookAgainS;
            auto& domain = domains_[status.domain];
            if (std::exchange(domain.sampled, now) < now) domain.gauge.record(status, now);
        }
        const auto& report = record.report;
        // A task that waits in the queue is in transit.
        bool grows_here = !record.is_away() && !report.in_transit && report.rules.expected_bytes > report.memory_bytes;
        domains_[record.domain].awaited_bytes +=
            grows_here ? report.rules.expected_bytes - report.memory_bytes : report.awaited_bytes;
    }
    std::erase_if(domains_, [now](auto& each) { return now - each.second.sampled > kForgetS; });
}

void HomeMemory::follow_guests(const MemoryGauge& of_node, NodeId self, double now) {
    for (auto& [id, domain] : domains_) domain.gauge.follow_moves_of(of_node, self, now);
}

void HomeMemory::begin_move(uint64_t move, uint64_t domain, float bytes, float growth) {
    domains_[domain].gauge.begin_move({0, move}, bytes, growth);
}

void HomeMemory::end_move(uint64_t move, bool moved, double now) {
    for (auto& [id, domain] : domains_) domain.gauge.end_move({0, move}, moved, now);
}

std::map<uint64_t, MemoryOutlook> HomeMemory::outlooks() const {
    std::map<uint64_t, MemoryOutlook> all;
    for (const auto& [id, domain] : domains_) (all[id] = domain.gauge.outlook()).add(domain.awaited_bytes, 0);
    return all;
}

bool HomeMemory::may_become_short() const {
    return std::ranges::any_of(outlooks(), [](auto& each) { return each.second.spare_in(INFINITY) < 0; });
}

}  // namespace omx
