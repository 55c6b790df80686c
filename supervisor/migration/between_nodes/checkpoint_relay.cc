#include "supervisor/migration/between_nodes/checkpoint_relay.h"

#include "loader/image/hard_limits.h"
#include "loader/image/remote_regions.h"
#include "protocol/base/monotonic.h"
#include "protocol/base/present.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/migration/between_nodes/deputy_handovers.h"
#include "supervisor/migration/between_nodes/relayed_files.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kSearchEvery{250};

bool awaits_restore(const DeputyProcess& p) {
    const auto* h = p.homecoming.get();
    return h && h->is_recovery && h->state.phase() == MigrationPhase::dumping && !p.state.is_ending();
}

bool fits_at_home(const DeputyProcess& p) { return home_has_room(p.pid, p.homecoming->expected_bytes); }

bool is_free(const DeputyThread& t) { return t.call.is_idle() && !t.call.active() && t.told.waiting.empty(); }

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

bool CheckpointRelay::tend() {
    if (!attempt_ && !recovery_.is_busy()) return false;
    if (!next_look_.is_set()) next_look_.ring_in(kSearchEvery);
    if (!attempt_) return begin_next();
    if (attempt_->stage == Stage::in_transit) return false;
    auto& p = *table_.process(attempt_->pid);
    if (!awaits_restore(p) || !p.threads.contains(p.homecoming->lead)) return end_attempt(), true;
    auto has_more = step(p);
    if (!has_more) give_up(has_more.error().what);
    return has_more.value_or(true);
}

// ---- choosing ----

bool CheckpointRelay::begin_next() {
    if (monotonic_seconds() < next_search_) return false;
    std::vector<HomePid> pids;
    for (const auto& [pid, p] : table_.processes())
        if (p->balanced && awaits_restore(*p) && !fits_at_home(*p)) pids.push_back(pid);
    if (!pids.empty() && !nodes_.refresh(setup_.daemon)) return false;
    // They take turns, or one that every node refuses would keep the nodes barred for the others.
    std::ranges::sort(pids);
    std::ranges::rotate(pids, std::ranges::upper_bound(pids, last_tried_));
    for (auto pid : pids) {
        auto* p = table_.process(pid);
        if (!p || !awaits_restore(*p)) continue;
        if (auto begun = begin(*p); !begun) p->homecoming->why_not_onward = begun.error().what;
        if (attempt_) return true;
    }
    next_search_ = monotonic_seconds() + std::chrono::duration<double>(kSearchEvery).count() / 2;
    return false;
}

Status CheckpointRelay::check_process(Process& p) {
    if (!p.balanced || p.state.is_to_detach() || detacher_.is_asked_to_end()) return fail("it is wanted at home");
    if (!protections_.find(p.pid)->pages) return fail("its checkpoint has no pages");
    if (has_half_done_write(present(p.homecoming->image))) return fail("it is in the middle of a write");
    if (!kept_.may_pass_copies_on(p.pid)) return fail("it has mapped a file shared");
    // A checkpoint has no memory that another process shares.
    return may_pass_deputy(p, p.shares_descriptors);
}

// There is no attempt afterwards if its deputy is not ready.
Status CheckpointRelay::begin(Process& p) {
    OMX_TRY(check_process(p));
    auto& h = *p.homecoming;
    if (h.why_not_onward.empty()) nodes_.pass_over(setup_.node_name);
    auto node = nodes_.choose({present(protections_.find(p.pid)->pages).committed_bytes(), policy_.for_balancer(p),
                               setup_.allows_richer_cpus});
    if (!node) return std::unexpected(node.error());
    const auto* lead = incoming_.find_lead(p).value_or(nullptr);
    if (!lead) return {};
    h.lead = lead->tid;
    h.goes_onward = true;
    last_tried_ = p.pid;
    auto request = group_.find_node({.address = node->address, .allows_richer_cpus = setup_.allows_richer_cpus},
                                    Newcomer::migrant);
    attempt_ = std::make_unique<Attempt>(p.pid, node->name, request, monotonic_seconds());
    return {};
}

void CheckpointRelay::on_found(const NodeFound& found) {
    if (!attempt_ || attempt_->request != found.request) return;
    if (!found.error.empty()) return give_up(found.error);
    if (found.supervisor == group_.id()) return give_up("only the node that has lost it has room");
    auto connection = group_.connect(found.supervisor, attempt_->pid);
    if (!connection) return give_up(connection.error().what);
    attempt_->target = found.supervisor;
    attempt_->channel = std::make_unique<RelayChannel>(std::move(*connection), loop_, [] {});
    advance(Stage::greeting);
}

// ---- an attempt ----

void CheckpointRelay::advance(Stage stage) {
    attempt_->stage = stage;
    attempt_->progress_at = monotonic_seconds();
    if (attempt_->channel) attempt_->channel->listen(stage != Stage::asking);
}

// True: there is more to do at once.
Result<bool> CheckpointRelay::step(Process& p) {
    constexpr double kHomeWinsAfterS = 2;
    // Nothing ends an attempt while the deputy works for it.
    if (attempt_->stage == Stage::asking) {
        auto& lead = *p.threads.at(p.homecoming->lead);
        if (!lead.call.is_idle() || lead.call.active()) return false;
        if (auto done = errand_done(lead); !done) return recovery_.on_failure(p, done.error().what), true;
        OMX_TRY(run_errands(p));
        return true;
    }
    if (attempt_->channel) {
        auto frame = attempt_->channel->link().receive();
        if (!frame) return fail(fmt::format("the supervisor for node {} has ended", attempt_->node));
        if (*frame) {
            OMX_TRY(on_target_frame(p, present(*frame)));
            return true;
        }
    }
    double stalled_s = monotonic_seconds() - attempt_->progress_at;
    if (stalled_s > nodes_.patience_with(attempt_->node) || (stalled_s > kHomeWinsAfterS && fits_at_home(p)))
        return fail(fmt::format("node {} does not take its memory", attempt_->node));
    if (attempt_->stage == Stage::sending) return send_pages(p);
    if (attempt_->stage != Stage::restored ||
        !std::ranges::all_of(p.threads, [](auto& t) { return is_free(*t.second); }))
        return false;
    OMX_TRY(commit(p));
    return true;
}

Status CheckpointRelay::on_target_frame(Process& p, const Frame& frame) {
    auto stage = attempt_->stage;
    if (frame.type == FrameType::hello && stage == Stage::greeting) return on_hello(p, frame.body);
    if (frame.type == FrameType::expected && stage == Stage::expected) {
        if (!is_free(*p.threads.at(p.homecoming->lead))) return fail("its threads are busy");
        advance(Stage::asking);
        incoming_.plan_actions(p);
        plan_questions(p, group_.leader());
        return run_errands(p);
    }
    if (frame.type == FrameType::ready && stage == Stage::mapping) advance(Stage::sending);
    if (frame.type != FrameType::image_done) return {};
    auto done = ImageDone::decode(frame.body);
    if (!done || !done->error.empty()) return fail(done ? done->error : done.error().what);
    if (stage != Stage::sent) return fail(fmt::format("node {} claims what it cannot have yet", attempt_->node));
    advance(Stage::restored);
    return {};
}

Status CheckpointRelay::on_hello(Process& p, View body) {
    RelayNode node;
    Parcel(Bytes(body.begin(), body.end())).get(node);
    auto forbidden = policy_.why_not_to(p, NodeName{node.name, std::string(place_of_address(node.address))});
    if (!forbidden.empty()) return fail(forbidden);
    OMX_TRY(p.cpu_needs.check(node.cpu, setup_.hello.cpu));
    OMX_TRY(check_limits(p.pid, node.limits));
    bool has_remote_memory = std::ranges::any_of(present(p.homecoming->image).files, is_remote);
    if (!node.features.has(Feature::checkpoints) || (has_remote_memory && !node.features.has(Feature::remote_memory)))
        return fail(fmt::format("node {} is too old", node.name));
    advance(Stage::expected);
    return send_with_files(*attempt_->channel, {}, FrameType::expect, encode_frame(ExpectFrame{p.pid, {}, {}}));
}

// The rollback of its descriptors comes first. If that fails, the process cannot go on anywhere.
Status CheckpointRelay::run_errands(Process& p) {
    auto is_posted = injector_.next_errand(*p.threads.at(p.homecoming->lead), p.homecoming->work);
    if (!is_posted) recovery_.on_failure(p, is_posted.error().what);
    return is_posted.value_or(true) ? Status() : send_image(p);
}

Status CheckpointRelay::send_image(Process& p) {
    // The deputy's masks are those of a later time, so each is set anew.
    for (auto& thread : present(p.homecoming->image).threads) thread.more_signals = false;
    auto image = image_for_next_node(p, attempt_->state);
    if (!image) return std::unexpected(image.error());
    auto files = files_of_checkpoint(recovery_.checkpoint_of(p.pid), *image, kept_, file_server_);
    if (!files) return std::unexpected(files.error());
    auto body = encode_frame(*image);
    if (body.size() > kMaxFrameBytes / 2) return fail("its memory has too many pieces");
    auto cpu_time = p.remote_cpu;
    cpu_time.commit();
    attempt_->channel->link().send(FrameType::used, 0, UsedFrame{p.pid, cpu_time.total().value_or(CpuTimeUsed())});
    advance(Stage::mapping);
    ArrivalFrame arrival{
        .pid = p.pid, .monotonic = p.homecoming->monotonic, .shared = {}, .in_place = {}, .image = body};
    return send_with_files(*attempt_->channel, *files, FrameType::arrival, encode_frame(arrival));
}

// True: the target takes more at once. Home is short of memory, so little is queued.
Result<bool> CheckpointRelay::send_pages(Process& p) {
    constexpr uint64_t kBytesAtOnce = 1 << 20;
    auto& target = attempt_->channel->link();
    auto& pages = protections_.find(p.pid)->pages;
    for (auto until = attempt_->bytes + kBytesAtOnce; target.queued_bytes() < kBytesAtOnce;) {
        auto run = pages ? pages->read(attempt_->sent_to) : fail("its checkpoint has been deleted");
        if (!run) return std::unexpected(run.error());
        auto [address, bytes] = run->value_or(PageStore::Run());
        if (!lies_in_memory(present(p.homecoming->image).regions, address, address + bytes.size()))
            return fail("its checkpoint has pages outside its memory");
        target.send(FrameType::pages, 0, PagesFrame{.pid = p.pid, .address = address, .last = !*run, .data = bytes});
        attempt_->sent_to = address + bytes.size();
        attempt_->bytes += bytes.size();
        advance(*run ? Stage::sending : Stage::sent);
        if (!*run || attempt_->bytes >= until) return true;
    }
    return false;
}

Status CheckpointRelay::commit(Process& p) {
    auto pid = p.pid;
    OMX_TRY(check_process(p));
    auto on_end = [this](Process&, bool is_taken) {
        if (!is_taken) return give_up("the supervisor for the next node has not taken it");
        nodes_.note_arrival(attempt_->node, attempt_->bytes);
    };
    p.state.set_goal(Goal::none);  // That was about its former node.
    protect_again(p, *protections_.find(pid), recovery_.checkpoint_of(pid));
    auto channel = [this] { return attempt_ ? attempt_->channel.get() : nullptr; };
    auto given = handovers_.give(pid, attempt_->target, channel, attempt_->state, on_end);
    // The epoch was only for the parcel. If the deputy comes back, its recovery goes on here.
    if (auto* guest = protections_.find(pid)) guest->epoch.reset();
    if (!given) return given;
    attempt_->channel.reset();
    advance(Stage::in_transit);
    return {};
}

// ---- the end ----

void CheckpointRelay::give_up(const std::string& why) {
    if (!attempt_) return;
    nodes_.note_failure(attempt_->node, why);
    end_attempt();
}

// Closing the channel makes the target drop what its node has got.
void CheckpointRelay::end_attempt() {
    auto* p = table_.process(attempt_->pid);
    attempt_.reset();
    if (!p || !awaits_restore(*p)) return;
    p->homecoming->goes_onward = false;
    p->state.ask(Next::continue_migration);
}

void CheckpointRelay::join(MigrationRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd) {
        if (attempt_ && attempt_->pid == p.pid) attempt_.reset();
    }});
}

}  // namespace omx
