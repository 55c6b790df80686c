#include "loader/restore/restore.h"
#include "loader/image/region_calls.h"
#include "loader/image/remote_regions.h"
#include "loader/os/address_gaps.h"
#include "loader/blobs.h"
#include "loader/image/image_check.h"
#include "loader/island/island.h"
#include "loader/tracing/thread_steps.h"
#include "loader/vdso/node_vdso.h"
#include "loader/restore/plan_writer.h"
#include "loader/image/protection_keys.h"
#include "loader/stub/clock_page.h"
#include "loader/os/vdso_symbols.h"
#include "protocol/syscalls/judges.h"
#include <algorithm>
#include <asm/prctl.h>
#include <fcntl.h>
#include <linux/seccomp.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/resource.h>
#include <sys/syscall.h>

static_assert(OMX_STUB_WANTS_PLAN == omx::kStubWantsPlan && OMX_STUB_READY == omx::kStubReady);
static_assert(OMX_ISLAND_BASE + OMX_ISLAND_BYTES <= OMX_PLAN_PLACE);
static_assert(OMX_PLAN_FD == omx::kPlanFd && OMX_USER_END == omx::kUserEnd && OMX_PLAN_PAGE == omx::kPage);
static_assert(sizeof(omx::SignalAction) == 32, "has the kernel's layout: handler, flags, restorer, mask");

namespace omx {
namespace {

constexpr uint64_t kGiB = 1ull << 30;
constexpr size_t kOtherOperations = 160;           // of a plan, at most: those that are not about a region

// The runner's last steps, in a page that stays: munmap(rdi, rsi) takes the plan away, and the filter stops it at rt_sigreturn.
constexpr unsigned char kLandingCode[] = {
    0xb8, 0x0b, 0, 0, 0,        // mov $munmap, %eax
    0x0f, 0x05,                 // syscall
    0xb8, 0x0f, 0, 0, 0,        // mov $rt_sigreturn, %eax
    0x0f, 0x05,                 // syscall
    0xf4,                       // hlt
};
constexpr uint64_t kSystemCallAt = 5, kScratchAt = 64;

uint64_t page_up(uint64_t n) { return (n + kPage - 1) / kPage * kPage; }

// Addresses in the guest that the image doesn't use.
struct Places {
    uint64_t landing = 0;                       // stays: a page with the code above
    uint64_t clocks = 0;                        // stays: the pages through which the worker tells the time
    uint64_t vdso = 0;                          // stays: the node's vDSO with its data pages
    uint64_t plan = 0, plan_bytes = 0;          // goes with the runner
};

// What the guest uses or may come to use by growing.
AddressGaps taken_by(const Image& image) {
    AddressGaps taken;
    for (const auto& g : image.regions) {
        bool grows = g.kind == RegionKind::stack || (g.traits & trait::grows_down);
        uint64_t growth = grows ? std::clamp(image.limits.stack_soft, kGiB, 64 * kGiB) : 0;
        taken.take(g.start - std::min(g.start - std::min(g.start, kUserStart), growth), g.end);
    }
    taken.take(image.mm.start_brk, std::min(image.mm.brk + 64 * kGiB, kUserEnd));
    return taken;
}

// Behind its stack, where kernels put their own: who gives out addresses by himself (valgrind) has no use for those. Else among its
// libraries, where every program expects mappings to be (sanitizers reserve much of the rest for themselves).
std::optional<uint64_t> place_out_of_its_way(const Image& image, const AddressGaps& taken, uint64_t bytes) {
    uint64_t top = kUserStart;
    for (const auto& g : image.regions)
        if (g.kind == RegionKind::stack)
            if (auto behind = taken.lowest(g.end, kUserEnd, bytes)) return behind;
    for (const auto& g : image.regions)
        if (g.kind != RegionKind::stack) top = std::max(top, g.start);
    auto at = taken.highest(kUserStart, top, bytes);
    return at ? at : taken.highest(kUserStart, kUserEnd, bytes);
}

Status place_what_stays(const Image& image, AddressGaps& taken, Places& p) {
    uint64_t bytes = kPage + OMX_CLOCK_BYTES + node_vdso().bytes;
    auto at = place_out_of_its_way(image, taken, bytes);
    if (!at) return fail("restore: no room for the node's vDSO in the guest's address space");
    p.landing = *at;
    p.clocks = *at + kPage;
    p.vdso = p.clocks + OMX_CLOCK_BYTES;
    taken.take(*at, *at + bytes);
    return {};
}

// The plan must besides not meet what the stub has from its own exec: the stub's code at its fixed address, and stack,
// vDSO and whatever else the kernel puts near the top or, without a stack limit, into the lower third.
Status place_plan(AddressGaps& taken, Places& p) {
    taken.take(OMX_STUB_PLACE, OMX_STUB_END);
    uint64_t bytes = p.plan_bytes + node_vdso().bytes;      // with the parking place behind
    auto at = taken.lowest(OMX_PLAN_PLACE, OMX_PLAN_PLACE + bytes, bytes);
    if (!at) at = taken.lowest(0x600000000000, 0x7d0000000000, bytes);
    if (!at) at = taken.lowest(0x400000000000, 0x550000000000, bytes);
    if (!at) return fail("restore: no room for the plan beside the guest's memory");
    p.plan = *at;
    return {};
}

class Planner {
public:
    Planner(const Image& image, const Places& places, std::span<const AddressRange> in_place, const Unstaging& staged)
        : image_(image), places_(places), in_place_(in_place.begin(), in_place.end()), staged_(staged), clock_(node_vdso().functions),
          plan_(places.plan, image.regions.size() + image.contents.size() * 2 + kOtherOperations) {
        for (auto& piece : in_place) there_.take(piece.start, piece.end);
        for (auto& piece : staged.regions) there_.take(piece.start, piece.end);
        if (!staged.calls.empty()) in_place_ = united(in_place_, {kStagingArea});
    }

    Result<Plan> make(std::span<const int> files, NodeFiles node) {
        std::vector<int>& all = files_;
        all.assign(files.begin(), files.end());
        if (!in_place_.empty()) {
            plan_.header().in_place = plan_.data(std::as_bytes(std::span(in_place_)));
            plan_.header().in_place_count = in_place_.size();
        }
        plan_.operation({.kind = OMX_CLEAR_OUT}, "unmapping the stub");
        OMX_TRY(allow_locks());
        move_vdso();
        for (auto& call : staged_.calls) plan_.call("moving the pages of its family", static_cast<long>(call.number), call.args);
        if (node.clocks >= 0) add_clocks(all, node.clocks);
        bool has_keys = uses_protection_keys(image_);
        if (has_keys) add(taking_all_keys(image_));
        OMX_TRY(add_regions());
        if (has_keys) add(giving_regions_their_keys(image_));
        if (has_keys) add(giving_back_other_keys(image_));
        bool has_island = node.island_code >= 0;
        if (has_island) add_island(all, node);
        add_landing();
        add_layout();
        add_names();
        add_remote_filter();
        add_signals();
        add_barriers();
        add(restoring_thread(image_.threads[0], plan_.data(alternate_stack_of(image_.threads[0]))));
        if (node.traps_cpuid) plan_.call("making CPUID fault", SYS_arch_prctl, {ARCH_SET_CPUID, 0});
        add(locking_future_memory(image_));
        // From here on no descriptor: the guest's own table is at home.
        plan_.call("closing the plan", SYS_close_range, {0, ~0u});
        plan_.operation({.kind = OMX_LAND, .flags = 0, .number = 0, .args = {places_.landing}}, "going over to the guest");
        auto plan = OMX_VALUE(plan_.finish(places_.plan_bytes));
        plan.files = std::move(all);
        plan.readers = std::move(readers_);
        plan.has_island = has_island;
        plan.clocks = clock_.page;
        plan.landing = plan.ours.emplace_back(places_.landing, places_.landing + kPage);
        plan.system_call = places_.landing + kSystemCallAt;
        plan.scratch = places_.landing + kScratchAt;
        if (node.clocks >= 0) plan.ours.push_back({places_.clocks, places_.clocks + OMX_CLOCK_BYTES});
        if (has_island) plan.ours.push_back({OMX_ISLAND_BASE, OMX_ISLAND_BASE + OMX_ISLAND_BYTES});
        for (const auto& g : image_.regions)
            if (g.kind == RegionKind::vdso) plan.ours.push_back({g.start, g.end}), plan.vdsos.ours = plan.ours.back();
        for (const auto& piece : node_vdso().pieces)
            if (uint64_t at = places_.vdso + node_vdso().bytes - piece.bytes; piece.at == 0)
                plan.vdsos.machines = {at, at + piece.bytes};
        plan.runner = {places_.plan, places_.plan + places_.plan_bytes};
        return plan;
    }

private:
    void move_vdso() {
        const NodeVdso& node = node_vdso();
        auto& h = plan_.header();
        std::copy(node.pieces.begin(), node.pieces.end(), h.piece);
        h.piece_count = node.pieces.size();
        h.vdso_to = places_.vdso;
        plan_.operation({.kind = OMX_MOVE_VDSO}, "moving the node's vDSO");
    }

    Status add_regions() {
        auto content = image_.contents.begin();
        for (const auto& g : image_.regions) {
            auto first = content;
            while (content != image_.contents.end() && content->address < g.end) ++content;
            if (g.kind == RegionKind::vdso) OMX_TRY(add_vdso(g));
            else add_region(g, std::span(first, content));
        }
        return {};
    }

    static Doing text(const Region& g, const char* doing) { return {doing, {g.start, g.end}}; }

    uint64_t number_of_file(const Region& g, uint32_t prot) {
        bool reads = g.kind == RegionKind::shared_anonymous && (g.traits & trait::never_written) && !(prot & PROT_WRITE);
        auto file = static_cast<size_t>(g.file);
        UniqueFd reader(reads ? open(fmt::format("/proc/self/fd/{}", files_[file]).c_str(), O_RDONLY | O_CLOEXEC) : -1);
        return reader ? lend(files_, readers_.emplace_back(std::move(reader)).get()) : kPlanFd + 1 + file;
    }

    void add(const SystemCalls& calls, AddressRange where = {}) {
        for (const auto& call : calls)
            plan_.call({call.doing, where}, call.nr, call.args,
                       call.may_fail         ? OMX_MAY_FAIL
                       : call.nr == SYS_mmap ? OMX_EXACT
                                             : 0);
    }

    void map(const Region& g, uint32_t prot) {
        bool of_file = g.kind >= RegionKind::shared_anonymous || g.kind == RegionKind::file;
        add(mapping_region(g, prot, of_file ? static_cast<int>(number_of_file(g, prot)) : -1, there_),
            {g.start, g.end});
    }

    void protect(const Region& g) { add({protecting_region(g, g.prot)}, {g.start, g.end}); }

    void add_region(const Region& g, std::span<const Content> contents) {
        uint32_t first_prot = contents.empty() ? g.prot : g.prot | PROT_READ | PROT_WRITE;
        map(g, first_prot);
        for (const auto& c : contents) plan_.copy(text(g, "filling"), c.address, c.data);
        if (first_prot != g.prot) protect(g);
        add(calls_for_traits(g), {g.start, g.end});
    }

    // Home's functions at home's addresses are gone; ours are there, with the way to the node's filled in.
    Status add_vdso(const Region& g) {
        Bytes copy = vdso_with(clock_, image_.kernel_version);
        if (copy.size() > g.end - g.start) return fail("restore: home's vDSO leaves no room for ours");
        map(g, PROT_READ | PROT_WRITE);
        uint64_t data = plan_.data(View(copy));
        plan_.header().clock = data + clock_in_vdso();  // moving the vDSO, earlier in the plan, completes it there
        plan_.operation({.kind = OMX_COPY, .flags = 0, .number = 0, .args = {g.start, data, copy.size()}},
                        text(g, "filling"));
        protect(g);
        return {};
    }

    void add_landing() {
        Region g{.start = places_.landing, .end = places_.landing + kPage,
                 .prot = PROT_READ | PROT_EXEC, .kind = RegionKind::anonymous, .file = -1, .file_offset = 0};
        map(g, PROT_READ | PROT_WRITE);
        plan_.copy(text(g, "filling"), g.start, std::as_bytes(std::span(kLandingCode)));
        protect(g);
    }

    // The number under which the guest will find it while its plan is carried out.
    static uint64_t lend(std::vector<int>& files, int fd) {
        files.push_back(fd);
        return static_cast<uint64_t>(kPlanFd) + files.size();
    }

    void map_nodes(uint64_t at, uint64_t bytes, uint64_t prot, uint64_t flags, uint64_t fd) {
        plan_.call("mapping what is the node's", SYS_mmap, {at, bytes, prot, flags | MAP_FIXED_NOREPLACE, fd, 0},
                   OMX_EXACT);
    }

    void add_clocks(std::vector<int>& files, int fd) {
        map_nodes(places_.clocks, OMX_CLOCK_BYTES, PROT_READ, MAP_SHARED, lend(files, fd));
        clock_.page = places_.clocks;
    }

    void add_island(std::vector<int>& files, NodeFiles node) {
        map_nodes(OMX_ISLAND_CODE, OMX_ISLAND_ALL_CODE_BYTES, PROT_READ | PROT_EXEC, MAP_PRIVATE, lend(files, node.island_code));
        map_nodes(OMX_ISLAND_DATA, OMX_ISLAND_DATA_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, ~0ull);
        map_nodes(OMX_ISLAND_NEWS, sizeof(omx_news), PROT_READ, MAP_SHARED, lend(files, node.island_news));
    }

    void add_layout() {
        auto map = layout_for_kernel(image_.mm);
        map.auxv = reinterpret_cast<__u64*>(plan_.data(View(image_.auxv)));
        map.auxv_size = static_cast<uint32_t>(image_.auxv.size());
        plan_.call("setting the memory layout", SYS_prctl, {PR_SET_MM, PR_SET_MM_MAP, plan_.data(map), sizeof map});
    }

    void add_remote_filter() {
        auto regions = remote_regions(image_);
        if (regions.empty()) return;
        auto filter = remote_memory_filter(regions);
        sock_fprog program{static_cast<uint16_t>(filter.size()), reinterpret_cast<sock_filter*>(plan_.data(View(std::as_bytes(std::span(filter)))))};
        plan_.call("watching remote memory", SYS_prctl, {PR_SET_SECCOMP, SECCOMP_MODE_FILTER, plan_.data(program)});
    }

    void add_names() {
        std::array<char, 16> name{};
        image_.name.copy(name.data(), name.size() - 1);
        plan_.call("setting the name", SYS_prctl, {PR_SET_NAME, plan_.data(name)});
        // After the mappings: READ_IMPLIES_EXEC would change their protections.
        if (image_.personality != static_cast<uint32_t>(::personality(0xffffffff)))
            plan_.call("setting the personality", SYS_personality, {image_.personality});
    }

    // The stub starts with every action at its default (restore.h), so only the others cost a call.
    void add_signals() {
        const auto& actions = image_.actions;
        // A handler must not run before the guest's own stack is under it; its tracer puts the guest's mask back.
        if (std::ranges::any_of(actions, [](const auto& a) { return a.handler > 1; }))
            plan_.call("blocking signals", SYS_rt_sigprocmask, {SIG_SETMASK, plan_.data(~uint64_t{0}), 0, 8});
        for (size_t i = 0; i < actions.size(); i++)
            if (actions[i].handler | actions[i].flags)             // what a handler for once leaves behind
                plan_.call("setting the action of a signal", SYS_rt_sigaction, {i + 1, plan_.data(actions[i]), 0, 8});
    }

    // While it has one thread: with more, each takes the kernel some milliseconds.
    void add_barriers() {
        for (uint32_t left = image_.barriers & kBarrierRegistrations; left; left &= left - 1)
            plan_.call("registering for a barrier", SYS_membarrier, {left & -left});
    }

    // Home's own limit is asked for with the next lock.
    Status allow_locks() {
        uint64_t locked = 0;
        for (auto& g : image_.regions)
            if (g.traits & trait::locked) locked += g.end - g.start;
        struct rlimit64 here;
        if ((!locked && !image_.locks_future) || ::getrlimit64(RLIMIT_MEMLOCK, &here) != 0) return {};
        if (locked > here.rlim_max) return fail(fmt::format("the node doesn't let it lock so much memory ({} KiB)", locked >> 10));
        here.rlim_cur = here.rlim_max;
        plan_.call("raising the limit of locked memory", SYS_prlimit64, {0, RLIMIT_MEMLOCK, plan_.data(here), 0});
        return {};
    }

    const Image& image_;
    const Places& places_;
    Ranges in_place_;
    const Unstaging& staged_;
    AddressGaps there_;
    omx_clock clock_;
    std::vector<int> files_;
    std::vector<UniqueFd> readers_;
    PlanWriter plan_;
};

// An upper bound: every region and content may want four operations and round up its data.
uint64_t plan_bytes(const Image& image, size_t in_place) {
    uint64_t bytes = plan_overhead_bytes(4 * (image.regions.size() + image.contents.size()) + in_place + kOtherOperations);
    bytes += in_place * sizeof(omx_piece) + BPF_MAXINSNS * sizeof(sock_filter);
    for (const auto& c : image.contents) bytes += c.data.size() + 64;
    return page_up(bytes + image.auxv.size() + 64 * 64 + our_vdso().size() + 16 * kPage);
}

}  // namespace

uint64_t clock_in_vdso() {
    auto at = vdso_symbol(our_vdso(), "__omx_clock");
    OMX_CHECK(at, "our vDSO has a clock");
    return *at;
}

Bytes vdso_with(const omx_clock& clock, uint32_t kernel_version) {
    View object = our_vdso();
    auto version_at = vdso_version_at(object);
    OMX_CHECK(version_at, "our vDSO has a version");
    Bytes copy(object.begin(), object.end());
    std::memcpy(copy.data() + clock_in_vdso(), &clock, sizeof clock);
    std::memcpy(copy.data() + *version_at, &kernel_version, sizeof kernel_version);
    return copy;
}

Bytes without_clock(Bytes vdso) {
    View plain = our_vdso();
    constexpr size_t kVersionBytes = sizeof(uint32_t);
    for (auto [at, bytes] : {std::pair{clock_in_vdso(), sizeof(omx_clock)}, {*vdso_version_at(plain), kVersionBytes}})
        if (at + bytes <= vdso.size()) std::memcpy(vdso.data() + at, plain.data() + at, bytes);
    return vdso;
}

std::optional<uint64_t> place_for_vdso(const Image& image, uint64_t now, uint64_t bytes) {
    auto taken = taken_by(image);
    taken.take(now, now + bytes);
    return place_out_of_its_way(image, taken, bytes);
}

namespace {
// Each within one mapping of memory that is its own.
bool fit(const Image& image, std::span<const AddressRange> in_place) {
    return std::ranges::all_of(in_place, [&](const AddressRange& piece) {
        auto g = std::ranges::upper_bound(image.regions, piece.start, {}, &Region::end);
        return g != image.regions.end() && g->start <= piece.start && piece.end <= g->end &&
               g->kind == RegionKind::anonymous && !(g->traits & (trait::guard | trait::grows_down));
    });
}
}  // namespace

Result<Plan> plan_restore(const Image& image, std::span<const int> files, NodeFiles node,
                          std::span<const AddressRange> in_place, const Unstaging& staged) {
    if (image.threads[0].tid.value != image.pid.value) return fail("restore: the leader has ended");
    if (files.size() != image.files.size()) return fail("restore: a file's content is missing");
    if (!fit(image, in_place) || !fit(image, staged.regions)) return fail("restore: memory has come for what isn't the process's own");
    Places places;
    places.plan_bytes = plan_bytes(image, in_place.size() + staged.calls.size());
    AddressGaps taken = taken_by(image);
    constexpr uint64_t kIslandEnd = OMX_ISLAND_BASE + OMX_ISLAND_BYTES;
    if (!taken.lowest(OMX_ISLAND_BASE, kIslandEnd, OMX_ISLAND_BYTES)) node.island_code = -1;
    taken.take(OMX_ISLAND_BASE, kIslandEnd);
    if (!staged.calls.empty()) taken.take(kStagingArea.start, kStagingArea.end);
    OMX_TRY(place_what_stays(image, taken, places));
    OMX_TRY(place_plan(taken, places));
    return Planner(image, places, in_place, staged).make(files, node);
}

}  // namespace omx
