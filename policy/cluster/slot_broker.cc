#include "policy/cluster/slot_broker.h"

#include <algorithm>
#include <queue>

namespace omx {
namespace {

constexpr double kPeakLagS = 1.5, kPromiseS = 3;
constexpr float kMaxTasks = 1 << 16;

// Gives each task in turn the site where it would run fastest, and returns the slots of each site. Among equal sites
// the job's own come first, and then the big ones, so that it needs few links.
std::vector<uint32_t> hand_out(uint32_t tasks, const Workload& work, std::span<const Site> sites,
                               const std::vector<bool>& is_linked) {
    using Rank = std::tuple<bool, float, bool, float, float, size_t>;
    std::vector<uint32_t> slots(sites.size());
    std::priority_queue<Rank, std::vector<Rank>, std::greater<>> queue;
    auto offer = [&](size_t i) {
        auto site = sites[i];
        site.load += static_cast<float>(slots[i]);
        if (i != kHomeSite && has_own_users(site.outside) && !has_room(site, site.load, 1)) return;
        bool is_wanted = has_room(site, site.load, 1) && (i == kHomeSite || prefers(work, site));
        bool is_new = i != kHomeSite && !is_linked[i] && slots[i] == 0;
        float time = time_per_task(site);
        queue.emplace(!is_wanted && !work.rules.preferred.empty(), time, is_new,
                      i == kHomeSite ? -INFINITY : -site.cpus, site.age_s, i);
    };
    for (size_t i = 0; i < sites.size(); i++)
        if (sites[i].usable) offer(i);
    for (; tasks > 0 && !queue.empty(); tasks--) {
        auto i = std::get<size_t>(queue.top());
        queue.pop();
        slots[i]++;
        offer(i);
    }
    return slots;
}

NodeSlots slots_on(const Site& site, const std::string& address, uint32_t slots) {
    return {.name = site.fit->name,
            .address = address,
            .slots = slots,
            .cpus = site.cpus,
            .speed = site.speed,
            .others = site.load,
            .outside = site.outside,
            .round_trip_s = site.round_trip_s,
            .bytes_per_s = site.bytes_per_s,
            .free_bytes = site.memory.free_bytes,
            .reserve_bytes = site.memory.reserve_bytes,
            .job_bytes = site.fit->job_bytes,
            .cpu = site.fit->cpu};
}

}  // namespace

void SlotBroker::Share::note(float load, double now) {
    if (now - since > kPeakLagS) former_peak = std::exchange(peak, 0.0F), since = now;
    peak = std::max(peak, load);
}

// A sample catches short tasks by chance. So what this home's jobs may have added to it is replaced by what the other
// jobs have been promised.
void SlotBroker::replace_own_loads(ClientId client, std::span<Site> sites) const {
    std::map<NodeId, std::pair<float, float>> ours;
    for (const auto& [id, job] : jobs_) {
        for (const auto& [node, share] : job.sites) {
            ours[node].first += share.recent();
            if (id != client) ours[node].second += share.promised;
        }
    }
    for (auto& site : sites) {
        auto [measured, promised] = ours.contains(site.id) ? ours.at(site.id) : std::pair(0.0F, 0.0F);
        site.load = std::max(site.outside, std::floor(site.load - measured + 0.25F)) + promised;
    }
}

SlotGrant SlotBroker::grant(ClientId client, const SlotRequest& request, std::vector<Site> sites,
                            std::span<const std::string> addresses, double now) {
    std::erase_if(jobs_, [now](auto& each) { return now - each.second.asked > kPromiseS; });
    auto& job = jobs_[client];
    job.asked = now;
    Workload work{.rules = request.rules};
    std::map<std::string_view, const SlotUse*> uses;
    for (const auto& use : request.nodes) uses[use.address] = &use;
    SlotGrant grant{.home_cpus = sites[kHomeSite].cpus};
    std::vector<bool> is_linked(sites.size());
    std::vector<float> loads(sites.size());
    loads[kHomeSite] = request.load_at_home;
    for (size_t i = 0; i < sites.size(); i++) {
        auto& site = sites[i];
        if (auto use = uses.find(addresses[i]); i != kHomeSite && use != uses.end()) {
            is_linked[i] = true, loads[i] = use->second->load;
            site.usable &= !use->second->is_barred;
        }
        if (i != kHomeSite)
            site.usable =
                site.fit && !sites[kHomeSite].keeps_processes && !obstacle_at(work, sites, i, Urgency::cpu_time);
        if (loads[i] > 0 || job.sites.contains(site.id)) job.sites[site.id].note(loads[i], now);
    }
    replace_own_loads(client, sites);
    grant.others_at_home = sites[kHomeSite].load;

    // A job may grow by a quarter before it has to ask again. Other jobs do not count that part.
    auto tasks = static_cast<uint32_t>(std::round(std::min(request.tasks, kMaxTasks)));
    auto promised = hand_out(tasks, work, sites, is_linked);
    auto slots = hand_out(tasks > 0 ? tasks + 1 + tasks / 4 : 0, work, sites, is_linked);
    for (size_t i = 0; i < sites.size(); i++) {
        if (promised[i] > 0 || job.sites.contains(sites[i].id))
            job.sites[sites[i].id].promised = std::max(static_cast<float>(promised[i]), loads[i]);
        if (i != kHomeSite && slots[i] > 0) grant.nodes.push_back(slots_on(sites[i], addresses[i], slots[i]));
    }
    std::erase_if(job.sites, [](auto& each) { return each.second.promised == 0 && each.second.recent() == 0; });
    return grant;
}

}  // namespace omx
