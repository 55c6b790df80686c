// The part of RelaySource for a balanced process that has lost its guest and does not fit at home. Its recovery at home
// waits meanwhile. A relay changes nothing that this needs, so it may fail at any step.
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/migration/between_nodes/relay_source.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {
namespace {

bool awaits_restore(const DeputyProcess& p) {
    const auto* h = p.homecoming.get();
    return h && h->is_recovery && h->state.phase() == MigrationPhase::dumping && !p.state.is_ending();
}

bool fits_at_home(const DeputyProcess& p) { return home_has_room(p.pid, p.homecoming->expected_bytes); }

// Only an image that was dumped at home names the kernel. Such a thread stands behind the first part of its call (see
// UnfinishedWrites::mark), and a node would return the short count.
bool has_half_done_write(const Image& image) {
    return image.kernel_version != 0 && std::ranges::any_of(image.threads, [](const ThreadState& s) {
               return static_cast<int64_t>(s.regs.orig_rax) >= 0 && static_cast<int64_t>(s.regs.rax) >= 0;
           });
}

// The next epoch begins in the state to which the process has been rolled back. Its signals are retained as they are
// sent again.
void protect_again(const DeputyProcess& p, Protection& guest, Checkpoint checkpoint) {
    for (const auto& [tid, t] : p.threads)
        if (const auto* reply = t->call.kept(); reply && checkpoint.calls.is_running(tid))
            checkpoint.calls.finish(tid, *reply);
    guest.sharers = {};  // The rollback may have given a number back to another file.
    guest.begin_epoch(std::move(checkpoint));
}

}  // namespace

// One is relayed at a time, so that each finds the memory that is really left.
void RelaySource::begin_next_recovery() {
    constexpr double kSearchEveryS = 0.125;
    auto is_recovery = [](const auto& each) { return each.second.is_recovery; };
    if (monotonic_seconds() < next_search_ || std::ranges::any_of(relays_, is_recovery)) return;
    std::vector<HomePid> pids;
    for (const auto& [pid, p] : table_.processes())
        if (p->balanced && awaits_restore(*p) && !fits_at_home(*p)) pids.push_back(pid);
    if (!pids.empty() && !spare_nodes_.refresh(setup_.daemon)) return;
    // They take turns, or one that every node refuses would keep the nodes barred for the others.
    std::ranges::sort(pids);
    std::ranges::rotate(pids, std::ranges::upper_bound(pids, last_recovery_));
    for (auto pid : pids) {
        auto* p = table_.process(pid);
        if (!p || !awaits_restore(*p) || find(pid)) continue;
        if (auto begun = begin_recovery(*p); !begun) p->homecoming->why_not_onward = begun.error().what;
        if (find(pid)) return;
    }
    next_search_ = monotonic_seconds() + kSearchEveryS;
}

Status RelaySource::check_recovery(Process& p) {
    if (!p.balanced || p.state.is_to_detach() || detacher_.is_asked_to_end()) return fail("it is wanted at home");
    if (!protections_.find(p.pid)->pages) return fail("its checkpoint has no pages");
    if (has_half_done_write(present(p.homecoming->image))) return fail("it is in the middle of a write");
    if (!kept_.may_pass_copies_on(p.pid)) return fail("it has mapped a file shared");
    // A checkpoint has no memory that another process shares.
    return may_pass_deputy(p, p.shares_descriptors);
}

// There is no relay afterwards if its deputy is not ready.
Status RelaySource::begin_recovery(Process& p) {
    OMX_TRY(check_recovery(p));
    auto& h = *p.homecoming;
    if (h.why_not_onward.empty()) spare_nodes_.pass_over(setup_.node_name);
    auto bytes = present(protections_.find(p.pid)->pages).committed_bytes();
    auto node = OMX_VALUE(spare_nodes_.choose({bytes, policy_.for_balancer(p), setup_.allows_richer_cpus}));
    const auto* lead = incoming_.find_lead(p).value_or(nullptr);
    if (!lead) return {};
    h.lead = lead->tid;
    h.goes_onward = true;
    last_recovery_ = p.pid;
    NodeSpec wanted{.address = node.address, .allows_richer_cpus = setup_.allows_richer_cpus};
    relays_[p.pid] = {.pid = p.pid,
                      .is_recovery = true,
                      .request = group_.find_node(wanted, Newcomer::migrant),
                      .progress_at = monotonic_seconds(),
                      .spare_node = node.name};
    return {};
}

// True if the recovery has failed, or the process is ending. That is not the node's fault.
bool RelaySource::drop_if_not_awaited(Relay& relay) {
    auto pid = relay.pid;
    const auto& p = *table_.process(pid);
    if (!relay.is_recovery || (awaits_restore(p) && p.threads.contains(p.homecoming->lead))) return false;
    relays_.erase(pid);
    recover_at_home(pid);
    return true;
}

// True: there is more to do at once.
Result<bool> RelaySource::tend_recovery(Relay& relay, Process& p) {
    constexpr double kHomeWinsAfterS = 2;
    if (relay.stage == Stage::asking) return false;
    double stalled_s = monotonic_seconds() - relay.progress_at;
    if (stalled_s > spare_nodes_.patience_with(relay.spare_node) || (stalled_s > kHomeWinsAfterS && fits_at_home(p)))
        return fail(fmt::format("node {} does not take its memory", relay.spare_node));
    if (relay.next_page) return send_stored_pages(relay, p);
    if (relay.stage != Stage::restored || !std::ranges::all_of(p.threads, [](auto& t) { return is_free(*t.second); }))
        return false;
    OMX_TRY(commit_recovery(relay, p));
    return true;
}

// True: the target takes more at once. Home is short of memory, so little is queued.
Result<bool> RelaySource::send_stored_pages(Relay& relay, Process& p) {
    constexpr uint64_t kBytesAtOnce = 1 << 20;
    auto& target = relay.channel->link();
    auto& pages = protections_.find(p.pid)->pages;
    if (!pages) return fail("its checkpoint has been deleted");
    for (auto until = relay.bytes + kBytesAtOnce; relay.next_page && relay.bytes < until;) {
        if (target.queued_bytes() >= kBytesAtOnce) return false;
        auto run = OMX_VALUE(pages->read(*relay.next_page));
        auto [address, bytes] = run.value_or(PageStore::Run());
        if (!lies_in_memory(present(p.homecoming->image).regions, address, address + bytes.size()))
            return fail("its checkpoint has pages outside its memory");
        target.send(FrameType::pages, 0, PagesFrame{.pid = p.pid, .address = address, .last = !run, .data = bytes});
        relay.next_page = run ? std::optional(address + bytes.size()) : std::nullopt;
        relay.has_sent_pages = !run;
        relay.bytes += bytes.size();
        relay.progress_at = monotonic_seconds();
    }
    return true;
}

Status RelaySource::commit_recovery(Relay& relay, Process& p) {
    auto pid = p.pid;
    OMX_TRY(check_recovery(p));
    spare_nodes_.note_arrival(relay.spare_node, relay.bytes);
    p.state.set_goal(Goal::none);  // That was about its former node.
    protect_again(p, *protections_.find(pid), recovery_.checkpoint_of(pid));
    auto given = hand_over(relay, [this, pid, node = relay.spare_node](Process&, bool is_taken) {
        if (is_taken) return;
        spare_nodes_.note_failure(node, "the supervisor for the next node has not taken it");
        recover_at_home(pid);
    });
    // The epoch was only for the parcel. If the deputy comes back, its recovery goes on here.
    if (auto* guest = protections_.find(pid)) guest->epoch.reset();
    return given;
}

void RelaySource::recover_at_home(HomePid pid) {
    auto* p = table_.process(pid);
    if (!p || !awaits_restore(*p)) return;
    p->homecoming->goes_onward = false;
    p->state.ask(Next::continue_migration);
}

}  // namespace omx
