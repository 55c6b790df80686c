#include "policy/cluster/task_queue.h"

#include "policy/cluster/program_history.h"

namespace omx {
namespace {

using Rivals = RunningTasks::Rivals;

constexpr double kStreamGapS = 1;

Workload workload_of(const TaskRequest& request) {
    const auto& run = request.run;
    float cpu_s = std::max(run.cpu_s, ProgramHistory::kMinCpuS);
    return {.calls_per_cpu_s = run.calls / cpu_s,
            .bytes_per_cpu_s = run.bytes / cpu_s,
            .memory_bytes = run.memory_bytes,
            .remaining_s = cpu_s,
            .suspects = request.suspects,
            .rules = request.rules,
            .lineage = request.lineage,
            .shared_bytes = request.shared_bytes};
}

// Natively a job that is not wide would use the reserve and the swap space too, and its tasks may be spinning for this
// one. So those count once its siblings have their final size.
bool fits_at_home(const TaskRequest& request, const Rivals& rivals, const JobMemory& memory) {
    constexpr float kNegligibleBytes = 4 * kMib;
    bool is_final = rivals.siblings > 0 && rivals.are_settled;
    float need = (is_final ? rivals.sibling_bytes : request.run.memory_bytes) - request.shared_bytes;
    float margin = is_final && !request.is_wide ? memory.free_swap : -static_cast<float>(reserve_of(memory.total));
    float room = std::min(memory.available - rivals.unseen_at_home, memory.total - rivals.stated_at_home);
    return need < kNegligibleBytes || memory.total == 0 || need <= room + margin;
}

// An earlier run may have had a much larger input, and a lone run with other arguments may be the `stop` command of a
// server. It waits just long enough to see whether it is the beginning of a burst. Only a wide job starts more tasks
// than it would natively, so no other job's task waits for a guess.
bool is_size_trusted(const TaskRequest& request, const Rivals& rivals, bool has_company, double waited_s) {
    constexpr double kBurstS = 2;
    if (request.is_stated) return true;
    return request.is_wide && (rivals.has_twin || (rivals.siblings > 0 && (has_company || waited_s < kBurstS)));
}

// Only tasks that sleep can be waiting for one that is held. A sleep for a set time ends by itself, but may be a poll.
bool may_be_awaited(const Rivals& rivals, bool is_harmless) {
    constexpr double kHarmlessS = 1.5, kBlockedS = 5, kSleepingS = 60;
    return rivals.idle_s >= (rivals.await_clock ? kSleepingS : is_harmless ? kHarmlessS : kBlockedS);
}

// A wait for a CPU pays only while tasks keep ending. Longer ones share the CPUs, and the balancer moves them.
bool waits_for_cpu(const TaskRequest& request, const Rivals& rivals, const Site& home, double unmoved_s) {
    constexpr double kPatienceS = 1;
    float tasks_per_cpu = request.is_known ? 2 : 1;
    if (!request.is_wide || rivals.siblings == 0 || rivals.load_at_home + 0.5F < tasks_per_cpu * home.cpus)
        return false;
    return unmoved_s < kPatienceS || (!request.is_known && !request.is_stated && rivals.are_growing);
}

// Each task comes with work that only home can do and that the queue does not count: a dispatcher, shells, small
// programs and calls. Behind very short tasks on a crowded home that work starves, and the nodes wait for it.
float load_around_tasks(const TaskRequest& request, const Site& home) {
    constexpr float kWorkAroundS = 0.15F, kLongS = 0.5F, kMostPerCpu = 2.5F;
    const float cpu_s = request.run.cpu_s;
    if (!request.is_known || cpu_s <= 0 || cpu_s > kLongS || home.peak_load <= home.cpus + 0.5F) return 0;
    return home.cpus * std::min(kWorkAroundS / cpu_s, kMostPerCpu);
}

float workers_at(NodeId place, const Rivals& rivals) {
    auto found = rivals.workers.find(place);
    return found == rivals.workers.end() ? 0 : found->second;
}

// Without --wide it would not exist. An idle worker shows neither the CPU time nor the memory that it will need.
bool is_added_worker(const TaskRequest& request, const Rivals& rivals, const Site& home) {
    bool is_short = request.is_known && request.run.cpu_s < ProgramHistory::kMinCpuS;
    return request.is_wide && !is_short && workers_at(0, rivals) >= home.cpus;
}

// A guess comes from the start of the first workers, whose imports make far more calls than their tasks will.
TaskRequest as_added_worker(TaskRequest request) {
    if (!request.is_known) request.run.calls = request.run.bytes = 0;
    return request;
}

std::string wait_text(Bottleneck bottleneck, float bytes) {
    if (bottleneck == Bottleneck::memory)
        return fmt::format("it waits for {:.0f} MiB of memory on any machine", bytes / kMib);
    if (bottleneck == Bottleneck::link) return "it waits for a CPU at home, or for room on home's link";
    return bottleneck == Bottleneck::cpus ? "it waits for a CPU on any machine" : "it waits for a CPU at home";
}

}  // namespace

void TaskQueue::Job::withdraw(int32_t pid) {
    auto entry = waiting.extract(pid);
    if (!entry) return;
    auto& line = lines.at(entry.mapped());
    line.erase(std::ranges::find(line, pid, [](const Waiting& each) { return each.request.pid; }));
    if (line.empty()) lines.erase(entry.mapped());
}

bool TaskQueue::Job::is_in_stream(uint64_t kind, double now) const {
    const auto last = last_starts.find(kind);
    return last != last_starts.end() && now - last->second < kStreamGapS;
}

void TaskQueue::Job::note_start(uint64_t kind, double now) {
    std::erase_if(last_starts, [now](const auto& each) { return now - each.second >= kStreamGapS; });
    last_starts[kind] = now;
}

// The stages of a pipeline need each other, so they must not wait behind those of other pipelines.
void TaskQueue::Job::advance_stages(const StagePipes& begun) {
    if (!begun.input && !begun.output) return;
    auto adjoins = [&](const Waiting& each) { return begun.adjoins(each.request.pipes); };
    for (auto& [kind, line] : lines)
        if (auto stage = std::ranges::find_if(line, adjoins); stage != line.end())
            std::rotate(line.begin(), stage, stage + 1);
}

void TaskQueue::on_news(ClientId id, uint32_t user, const TaskNews& news, std::vector<NodeId> barred, double now) {
    auto& job = jobs_[id];
    if (news.memory.total > 0) job.memory = news.memory;
    job.owner = {id, user, job.memory.domain};
    job.barred = std::move(barred);
    for (auto pid : news.ended) {
        if (auto kind = running_.kind_of(pid); kind && job.lines.contains(*kind)) job.last_end = now;
        job.withdraw(pid);
        running_.remove(id, pid);
    }
    for (auto pid : news.asleep) running_.note_asleep(id, pid);
    for (const auto& request : news.requests) enqueue(job, request, now);
}

void TaskQueue::enqueue(Job& job, const TaskRequest& request, double now) {
    if (running_.has(request)) return;  // The verdict and a new forecast have crossed.
    if (auto known = job.waiting.find(request.pid); known != job.waiting.end() && known->second == request.kind) {
        auto& old = *std::ranges::find(job.lines.at(request.kind), request.pid,
                                       [](const Waiting& each) { return each.request.pid; });
        if (old.request.is_suspended) old.resumed = now;
        if (old.request.serial == request.serial) return void(old.request = request);
    }
    job.withdraw(request.pid);
    running_.remove(job.owner.job, request.pid);
    auto heritage = running_.inherit(job.owner.job, request);
    if (request.has_begun) {
        bool has_room = heritage.has_memory && request.is_stated;
        if (running_.size() < kMaxRunning) running_.add(job.owner, request, 0, {}, has_room, now);
        return;
    }
    job.waiting[request.pid] = request.kind;
    auto& line = job.lines[request.kind];
    if (!line.empty()) line.front().has_company = true;
    bool goes_first = heritage.has_cpu || heritage.has_memory || running_.partner_for(job.owner.job, request.pipes);
    line.insert(goes_first ? line.begin() : line.end(), {request, now, heritage, !line.empty()});
}

void TaskQueue::note_loss(uint64_t kind, double now) {
    constexpr double kFirstS = 4, kForgottenS = 600;
    constexpr int kMaxDoublings = 6;
    std::erase_if(losses_, [long_ago = now - kForgottenS](const auto& each) { return each.second.until < long_ago; });
    auto& loss = losses_[kind];
    if (loss.until < now) loss.until = now + std::ldexp(kFirstS, std::min(loss.in_a_row++, kMaxDoublings));
}

PlannedMove TaskQueue::place(const Job& job, const TaskRequest& request, std::span<const Site> all, Home home,
                             const Rivals& rivals, double now) const {
    const auto& rules = request.rules;
    // Only the balancer counts the budgets.
    if (!rules.stays.empty() || rules.locked || !rules.budgets.empty() || all[kHomeSite].keeps_processes)
        return {.assessment = {MoveReason::kept}};
    if (home == Home::room && request.run.cpu_s < ProgramHistory::kMinCpuS)
        return {.assessment = {MoveReason::no_forecast}};
    auto loss = losses_.find(request.kind);
    if (home != Home::no_memory && loss != losses_.end() && now < loss->second.until)
        return {.assessment = {MoveReason::io_bound}};
    const float home_share = (workers_at(0, rivals) + 1) / all[kHomeSite].cpus;
    std::vector sites(all.begin(), all.end());
    for (auto& node : std::span(sites).subspan(1)) {
        if (request.is_wide) node.load = std::max(node.load, node.outside + workers_at(node.id, rivals));
        node.usable &= node.fit && !std::ranges::count(job.barred, node.id);
        if (home == Home::no_place_for_worker) node.usable &= node.load + 1 <= home_share * node.cpus;
        node.needs_link = !job.linked.contains(node.id);
        if (node.id == rivals.pipeline_place) node.promised_bytes -= request.usual_bytes;
    }
    sites[kHomeSite].usable = home == Home::room;
    if (job.is_in_stream(request.kind, now)) sites[kHomeSite].load += load_around_tasks(request, sites[kHomeSite]);
    auto work = workload_of(request);
    work.pipeline = running_.layout_around(request.own_pipes, sites);
    work.stage = 1;
    return plan_placement(work, sites, request.cost_s);
}

TaskQueue::Decision TaskQueue::decide(const Job& job, const Waiting& task, std::span<const Site> sites,
                                      double now) const {
    Decision decision{
        .job = job.owner.job, .verdict = {task.request.pid, task.request.serial}, .request = task.request};
    auto& [id, verdict, plan, request] = decision;
    auto rivals = running_.rivals_of(job.owner, request, now);
    if (rivals.is_size_proven || rivals.sibling_bytes > request.run.memory_bytes)
        request.usual_bytes = request.run.memory_bytes = rivals.sibling_bytes;
    rivals.idle_s = request.is_suspended ? 0 : std::min(rivals.idle_s, now - task.resumed);
    bool has_memory = task.heritage.has_memory || rivals.pipeline_place == NodeId{0};
    bool fits_home = has_memory || fits_at_home(request, rivals, job.memory);
    plan = place(job, request, sites, fits_home ? Home::room : Home::no_memory, rivals, now);
    if (plan.target != kHomeSite) return decision;

    verdict.bottleneck = fits_home ? bottleneck_of(plan.assessment.reason, sites) : Bottleneck::memory;
    verdict.reason = request.rules.stays.empty() ? describe(plan.assessment.reason) : request.rules.stays;
    if (job.waiting.size() > kMaxWaiting) return decision;
    if (fits_home) {
        double moved = std::max(std::min(task.since, rivals.last_start), job.last_end);
        verdict.waits = !task.heritage.has_cpu && waits_for_cpu(request, rivals, sites[kHomeSite], now - moved);
        if (!verdict.waits && is_added_worker(request, rivals, sites[kHomeSite]))
            plan = place(job, as_added_worker(request), sites, Home::no_place_for_worker, rivals, now);
        if (plan.target != kHomeSite) {
            verdict = {request.pid, request.serial};
            plan.assessment.gain_s = 0;
        }
    } else if (is_size_trusted(request, rivals, task.has_company, now - task.since)) {
        float bytes = rivals.siblings > 0 ? rivals.sibling_bytes : request.run.memory_bytes;
        bool is_harmless = bytes - request.shared_bytes <= job.memory.available - reserve_of(job.memory.total);
        verdict.waits = (rivals.siblings > 0 || rivals.hold_memory) && !may_be_awaited(rivals, is_harmless);
        verdict.overfills = !verdict.waits && !is_harmless;
    }
    if (verdict.waits) verdict.reason = wait_text(verdict.bottleneck, request.run.memory_bytes);
    return decision;
}

void TaskQueue::admit(Job& job, const Decision& decision, std::span<Site> sites, double now) {
    auto target = decision.plan.target;
    auto& site = sites[target];
    auto service = service_for(workload_of(decision.request), sites, target);
    bool has_base = site.members_of(decision.request.lineage) > 0;
    if (running_.size() < kMaxRunning)
        running_.add(job.owner, decision.request, target == kHomeSite ? 0 : site.id, service, true, now, has_base);
    job.withdraw(decision.request.pid);
    job.note_start(decision.request.kind, now);
    job.advance_stages(running_.reach_of(job.owner.job, decision.request.pipes));
    site.load++;
    if (target == kHomeSite) return;
    job.linked.insert(site.id);
    site.promised_bytes +=
        std::max(0.0F, decision.request.usual_bytes - (has_base ? decision.request.shared_bytes : 0));
    if (decision.request.lineage) site.families[decision.request.lineage]++;
    sites[kHomeSite].served += service;
}

// The tasks behind the first wait for what that one waits for.
void TaskQueue::tell_line(const Job& job, Line& line, TaskVerdict verdict, std::vector<Decision>& decisions) {
    for (auto& task : line) {
        if (task.told == verdict.reason) continue;
        task.told = verdict.reason;
        verdict.pid = task.request.pid, verdict.serial = task.request.serial;
        decisions.push_back({job.owner.job, verdict});
    }
}

// The user with the fewest running tasks comes first. That user's lines take turns, beginning with the oldest,
// or with one that has just borrowed memory.
std::vector<TaskQueue::Decision> TaskQueue::serve(std::span<Site> sites, double now) {
    running_.count_loads(sites, now);
    running_.reserve_memory(sites, now);
    std::map<uint32_t, std::deque<std::tuple<double, ClientId, uint64_t>>> turns;
    for (const auto& [id, job] : jobs_)
        for (const auto& [kind, line] : job.lines)
            turns[job.owner.user].emplace_back(line.front().heritage.has_memory ? 0 : line.front().since, id, kind);
    for (auto& [user, lines] : turns) std::ranges::sort(lines);
    auto counts = turns.size() > 1 ? running_.count_by_user() : std::map<uint32_t, size_t>();
    std::vector<Decision> decisions;
    while (!turns.empty()) {
        auto next = std::ranges::min_element(turns, {}, [&](const auto& each) { return counts[each.first]; });
        auto& [user, lines] = *next;
        auto [since, id, kind] = lines.front();
        lines.pop_front();
        auto& job = jobs_.at(id);
        auto decision = decide(job, job.lines.at(kind).front(), sites, now);
        if (decision.verdict.waits) {
            tell_line(job, job.lines.at(kind), decision.verdict, decisions);
        } else {
            admit(job, decisions.emplace_back(std::move(decision)), sites, now);
            counts[user]++;
            if (job.lines.contains(kind)) lines.emplace_back(since, id, kind);
        }
        if (lines.empty()) turns.erase(next);
    }
    running_.count_loads({}, now);
    return decisions;
}

bool TaskQueue::has_waiting() const {
    return std::ranges::any_of(jobs_, [](const auto& each) { return !each.second.waiting.empty(); });
}

std::string TaskQueue::why_waiting(int32_t pid) const {
    for (const auto& [id, job] : jobs_)
        if (auto found = job.waiting.find(pid); found != job.waiting.end())
            return job.lines.at(found->second).front().told;
    return {};
}

}  // namespace omx
