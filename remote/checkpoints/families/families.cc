#include "remote/checkpoints/families/families.h"

#include <unistd.h>

#include "loader/pages/family.h"
#include "loader/stub/plan.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kLookEvery{500};
constexpr std::chrono::seconds kUnusedBaseLifetime{30}, kLongestSilentTurn{5};

uint64_t take_notification(GuestProcess& p) { return std::exchange(p.wants_plan, std::nullopt).value_or(0); }

void let_ask_again(GuestProcess& p) { p.listener->answer(take_notification(p), OMX_ASK_AGAIN); }

bool is_pre_copying(const GuestProcess& p) {
    return p.awaited && p.rooms && p.rooms->stage() != ArrivingRooms::Stage::refused;
}

}  // namespace

Families::Families(const WorkerSetup& setup, Loop& loop, Link& link, Guests& guests, Hooks hooks)
    : setup_(setup), loop_(loop), link_(link), guests_(guests), hooks_(std::move(hooks)) {}

const Families::Member* Families::find(HomePid pid) const {
    auto found = std::ranges::find(members_, pid, &Member::pid);
    return found == members_.end() ? nullptr : &*found;
}

Families::Member* Families::find(HomePid pid) { return const_cast<Member*>(std::as_const(*this).find(pid)); }

void Families::expect(const GuestProcess& p, const Family& family) {
    members_.push_back({.pid = p.pid, .family = family});
    p.rooms->ask_to_wait(link_);
    next_look_.ring_in(kLookEvery);
}

void Families::on_files_present(HomePid pid) {
    if (auto* member = find(pid); member && member->step == Step::awaits_files) member->step = Step::awaits_turn;
}

void Families::forget(HomePid pid) {
    std::erase_if(members_, [&](const auto& member) { return member.pid == pid; });
}

bool Families::holds_stub(const GuestProcess& p) const {
    const auto* member = find(p.pid);
    return member && member->step != Step::done && (member->step != Step::receives || !is_pre_copying(p));
}

// ---- a member's memory ----

std::vector<MemoryCall> Families::calls_for_rooms(const GuestProcess& p) {
    auto* member = find(p.pid);
    if (!member) return p.rooms->map({});
    auto common = p.rooms->all();
    std::erase_if(common, [&](const Room& room) { return !overlaps(member->family.rooms, room.range); });
    // The kernel refuses a mapping that is larger than its memory.
    auto calls = member->layout.arrange(common, static_cast<uint64_t>(sysconf(_SC_PHYS_PAGES) * getpagesize()));
    std::ranges::copy(p.rooms->map(member->layout.rooms()), std::back_inserter(calls));
    return calls;
}

std::shared_ptr<PageDigests> Families::take_digests(HomePid pid) {
    auto* member = find(pid);
    return member ? std::move(member->digests) : nullptr;
}

bool Families::write_ahead(GuestProcess& p, const PagesFrame& pages) {
    auto* member = find(p.pid);
    if (member) member->heard = Clock::now();
    // Later rounds bring only what this member has written.
    if (member && pages.last && member->step == Step::receives) member->step = Step::has_received;
    return p.rooms->write(pages, [&](uint64_t at, View data) {
        if (member && kStagingArea.start <= at && at < kStagingArea.end) member->received_bytes += data.size();
        return p.memory.fill(GuestAddr(at), data);
    });
}

// ---- turns ----

// A source is silent while it finds no difference. The time-out can only cost a second copy.
bool Families::is_turn_taken(uint64_t lineage) const {
    return std::ranges::any_of(members_, [&](const auto& member) {
        return member.family.lineage == lineage &&
               (member.step == Step::receives || member.step == Step::has_received) &&
               Clock::now() - member.heard < kLongestSilentTurn;
    });
}

void Families::tend() {
    if (members_.empty() || hooks_.is_kernel_cloning()) return;
    for (auto& member : members_) {
        auto& p = *guests_.process(member.pid);
        if (p.killed || !p.wants_plan || member.step == Step::done) continue;
        if (member.step == Step::has_received || !is_pre_copying(p)) end_turn(member, p);
    }
    for (auto& member : members_) {
        auto& p = *guests_.process(member.pid);
        if (p.killed || !p.wants_plan || member.step != Step::awaits_turn || is_turn_taken(member.family.lineage))
            continue;
        if (!begin_turn(member, p)) return hooks_.on_stub_lost(member.pid);
    }
}

bool Families::begin_turn(Member& member, GuestProcess& p) {
    member.step = Step::receives;
    member.heard = Clock::now();
    std::erase_if(bases_, [](const auto& each) { return !each.second.stub->is_alive(); });
    auto found = bases_.find(member.family.lineage);
    if (found == bases_.end() || found->second.pid_namespace != p.container.here) return let_ask_again(p), true;
    auto& base = found->second;
    p.wants_plan.reset();
    p.userfault.reset();
    end_stub(p.pid, p.listener, loop_);
    if (!base.stub->fork_member({p.pid.value, p.container.here.get(), p.own_id()}, setup_.ns_last_pid.get()))
        return bases_.erase(found), false;
    p.listener = base.stub->listener();
    p.memory.replaced(p.space);
    restoring_begins(p);
    if (std::exchange(base.seed, member.family.seed) != member.family.seed || !base.digests)
        base.digests = std::make_shared<PageDigests>(base.seed);
    base.used = member.heard;
    member.layout = base.layout;
    member.digests = base.digests;
    return true;
}

// What a member has received is probably what its parent has changed, and so what the next one needs too.
void Families::end_turn(Member& member, GuestProcess& p) {
    constexpr uint64_t kLeastNewBytes = 2 << 20, kLeastNewOneIn = 64;
    member.step = Step::done;
    auto lineage = member.family.lineage;
    uint64_t least_bytes = bases_.contains(lineage) ? bytes_of(member.family.rooms) / kLeastNewOneIn : 0;
    // An init cannot fork a sibling.
    if (p.container.is_init() || member.received_bytes < std::max(kLeastNewBytes, least_bytes)) return let_ask_again(p);
    bases_.erase(lineage);
    auto id = id_for_base();
    if (!id) return let_ask_again(p);
    if (auto stub =
            BaseStub::fork_from(p.pid, take_notification(p), p.listener,
                                NewIds::of_helper(id->value, p.container.here.get()), setup_.ns_last_pid.get(), loop_))
        bases_[lineage] = {
            .pid_namespace = p.container.here, .stub = std::move(stub), .layout = member.layout, .used = Clock::now()};
}

// ---- bases ----

std::optional<HomePid> Families::id_for_base() {
    for (pid_t id = BaseStub::kFirstId; id <= BaseStub::kLastId; id++) {
        if (kill(id, 0) == 0 || errno != ESRCH) continue;
        return vacate({id}), HomePid(id);
    }
    if (bases_.empty()) return std::nullopt;
    auto id =
        std::ranges::min_element(bases_, {}, [](const auto& each) { return each.second.used; })->second.stub->id();
    return vacate({id.value}), id;
}

void Families::vacate(const NewIds& ids) {
    for (pid_t id : {ids.outer, other_id_of_helper(ids.inner)}) {
        hooks_.vacate(id);
        std::erase_if(bases_, [id](const auto& each) { return each.second.stub->id().value == id; });
    }
}

// A base whose pages the guests still have costs nothing.
void Families::look() {
    std::erase_if(bases_, [](const auto& each) {
        const auto& base = each.second;
        if (Clock::now() - base.used < kUnusedBaseLifetime) return false;
        auto [present, shared] = sample_sharing(base.stub->id(), base.layout.places());
        return 2 * shared <= present;
    });
    for (const auto& member : members_)
        if (auto& p = *guests_.process(member.pid); member.step < Step::receives && !p.killed && is_pre_copying(p))
            p.rooms->ask_to_wait(link_);
    if (!members_.empty() || !bases_.empty()) next_look_.ring_in(members_.empty() ? 10 * kLookEvery : kLookEvery);
}

}  // namespace omx
