#include <doctest/doctest.h>
#include <sys/ucontext.h>

#include "loader/image/cpu_needs.h"
#include "loader/image/signal_vectors.h"
#include "remote/daemon/cluster/node_fit.h"

using namespace omx;

namespace {

constexpr uint64_t kAvx = 0x7, kAvx512 = 0xe7, kHighZmm = 0x80;
constexpr size_t kEnabledAt = 464, kInUseAt = 512, kPlaceOfOpmask = 16;
constexpr std::string_view kNehalem = "+sse4_2,+xstate:x87,+xstate:sse";

CpuFeatures cpu_with(std::string_view features, CpuFeatures cpu = {}) {
    REQUIRE(change_features(cpu, features));
    return cpu;
}

CpuFeatures haswell() { return cpu_with("+xsave,+avx,+avx2,+abm,+bmi1,+xstate:avx", cpu_with(kNehalem)); }
CpuFeatures skylake() { return cpu_with("+xsavec", haswell()); }

// Intel leaves a gap for MPX before the AVX-512 registers, and AMD does not.
CpuFeatures with_avx512(uint32_t opmask_at) {
    auto cpu = cpu_with("+avx512f,+xstate:opmask,+xstate:zmm_hi256,+xstate:hi16_zmm,+xstate:pkru", skylake());
    std::ranges::copy(std::array{opmask_at, opmask_at + 64, opmask_at + 576, opmask_at + 1600}, &cpu[kPlaceOfOpmask]);
    return cpu;
}
CpuFeatures intel() { return with_avx512(1088); }
CpuFeatures amd() { return cpu_with("+sse4a", with_avx512(832)); }

// Each byte of a component in use tells its component and its place in it.
Bytes state_of(const CpuFeatures& cpu, uint64_t in_use) {
    Bytes state(XsaveLayout(cpu).bytes());
    auto fill = [&](unsigned component, size_t at, size_t bytes) {
        for (size_t i = 0; i < bytes && (in_use >> component & 1); i++)
            state[at + i] = static_cast<std::byte>((i + size_t{component} * 40) % 251);
    };
    fill(0, 0, 416), fill(2, 576, 256);
    for (auto [component, bytes] : {std::pair(5U, 64U), {6, 512}, {7, 1024}, {9, 8}})
        fill(component, xsave_offset(cpu, component), bytes);
    uint64_t enabled = xsave_components(cpu);
    std::memcpy(&state[kEnabledAt], &enabled, sizeof enabled);
    std::memcpy(&state[kInUseAt], &in_use, sizeof in_use);
    return state;
}

Result<Bytes> converted(const Bytes& state, const XsaveLayout& from, const XsaveLayout& to) {
    Image image;
    image.threads.resize(2);
    image.threads.back().xstate = state;
    OMX_TRY(convert_vector_states(image, from, to, ~uint64_t{0}));
    return image.threads.back().xstate;
}

// A stack with one signal frame, as the kernel of that CPU builds it.
struct Stack : GuestMemory {
    static constexpr uint64_t kState = 8192, kFrame = kState - 456,
                              kPointerAt = 8 + offsetof(ucontext_t, uc_mcontext.fpregs);

    Stack(const CpuFeatures& cpu, uint64_t in_use) {
        auto state = state_of(cpu, in_use);
        auto size = static_cast<uint32_t>(state.size());
        std::array<uint32_t, 5> description{0x46505853, size + 4, static_cast<uint32_t>(xsave_components(cpu)), 0,
                                            size};
        std::memcpy(&state[kEnabledAt], description.data(), sizeof description);
        Writer(state).put(uint32_t{0x46505845});
        bytes.resize(kState + state.size());
        std::ranges::copy(state, &bytes[kState]);
        std::memcpy(&bytes[kFrame + kPointerAt], &kState, sizeof kState);
        regs.rsp = kFrame, regs.rdx = kFrame + 8;
    }
    size_t read(GuestAddr from, std::span<std::byte> out) override {
        if (from.value + out.size() > bytes.size()) return 0;
        return std::memcpy(out.data(), &bytes[from.value], out.size()), out.size();
    }
    size_t write(GuestAddr to, View in) override {
        if (!writable(to, in.size())) return 0;
        return std::memcpy(&bytes[to.value], in.data(), in.size()), in.size();
    }
    size_t writable(GuestAddr at, size_t size) override {
        return at.value >= bottom && at.value + size <= bytes.size() ? size : 0;
    }

    // Whether the kernel of that CPU would restore the registers that state_of made.
    [[nodiscard]] bool restores_on(const CpuFeatures& cpu, uint64_t in_use) const {
        auto saved = View(bytes).subspan(Reader(View(bytes).subspan(regs.rsp + kPointerAt)).get<uint64_t>());
        auto size = Reader(saved.subspan(kEnabledAt + 16)).get<uint32_t>();
        auto wanted = state_of(cpu, in_use);
        return size <= wanted.size() && Reader(saved.subspan(size)).get<uint32_t>() == 0x46505845 &&
               std::ranges::equal(saved.first(kEnabledAt), View(wanted).first(kEnabledAt)) &&
               std::ranges::equal(saved.first(size).subspan(kInUseAt), View(wanted).first(size).subspan(kInUseAt));
    }

    Bytes bytes;
    user_regs_struct regs{};
    uint64_t bottom = 0;
};

}  // namespace

TEST_CASE("AVX-512 state moves between Intel's and AMD's layouts") {
    uint64_t in_use = kAvx512 | kPkruComponent;
    CHECK(converted(state_of(intel(), in_use), XsaveLayout(intel()), XsaveLayout(amd())) == state_of(amd(), in_use));
    CHECK(converted(state_of(amd(), in_use), XsaveLayout(amd()), XsaveLayout(intel())) == state_of(intel(), in_use));
}

TEST_CASE("a poorer CPU takes a state only if the registers that it lacks are unused") {
    XsaveLayout rich(intel()), poor(haswell());
    CHECK(converted(state_of(intel(), kAvx | kPkruComponent), rich, poor) == state_of(haswell(), kAvx));
    CHECK(converted(state_of(haswell(), kAvx), poor, rich) == state_of(intel(), kAvx));
    auto refused = converted(state_of(intel(), kAvx | kHighZmm), rich, poor);
    REQUIRE_FALSE(refused);
    CHECK(refused.error().what.ends_with("(xstate:hi16_zmm)"));
}

TEST_CASE("registers that home lacks travel between two nodes in home's extended layout") {
    auto on_the_way = XsaveLayout(skylake()).extended();
    auto sent = converted(state_of(intel(), kAvx512), XsaveLayout(intel()), on_the_way);
    CHECK(converted(sent.value(), on_the_way, XsaveLayout(amd())) == state_of(amd(), kAvx512));
}

TEST_CASE("a state that is cut short, or a peer's odd offsets, do no harm") {
    auto state = state_of(intel(), kAvx512);
    state.resize(1200);
    CHECK_FALSE(converted(state, XsaveLayout(intel()), XsaveLayout(amd())));
    CHECK(XsaveLayout(with_avx512(0xfffff000)) == XsaveLayout(intel()));
}

TEST_CASE("a signal handler that begins on a node can return at home or there") {
    for (auto [node, home, in_use] :
         {std::tuple(intel(), amd(), kAvx512), {amd(), intel(), kAvx512}, {intel(), skylake(), kAvx}}) {
        Stack stack(node, in_use);
        SignalVectors vectors{XsaveLayout(node), XsaveLayout(home)};
        REQUIRE(vectors.on_entry(stack, stack.regs));
        CHECK(stack.restores_on(home, in_use));
        CHECK(stack.regs.rdx == stack.regs.rsp + 8);
        CHECK(stack.regs.rsp % 16 == Stack::kFrame % 16);
        CHECK(vectors.on_return(stack, stack.regs.rsp + 8) == SignalVectors::Return::converted);
        CHECK(stack.restores_on(node, in_use));
    }
}

TEST_CASE("a signal frame that cannot be converted is never read in the wrong layout") {
    SUBCASE("home lacks its registers") {
        Stack stack(intel(), kAvx512);
        SignalVectors vectors{XsaveLayout(intel()), XsaveLayout(skylake())};
        CHECK_FALSE(vectors.on_entry(stack, stack.regs));
        CHECK(vectors.on_return(stack, stack.regs.rsp + 8) == SignalVectors::Return::was_kept);
        CHECK(stack.restores_on(intel(), kAvx512));
    }
    SUBCASE("the stack ends below it") {
        Stack stack(amd(), kAvx512);
        stack.bottom = Stack::kFrame;
        CHECK_FALSE(SignalVectors(XsaveLayout(amd()), XsaveLayout(intel())).on_entry(stack, stack.regs));
        CHECK(stack.restores_on(amd(), kAvx512));
    }
    SUBCASE("home made it too small for the node") {
        Stack stack(amd(), kAvx512);
        SignalVectors vectors{XsaveLayout(intel()), XsaveLayout(amd())};
        CHECK(vectors.on_return(stack, stack.regs.rsp + 8) == SignalVectors::Return::needs_home);
        CHECK(stack.restores_on(amd(), kAvx512));
    }
}

TEST_CASE("a process goes only where its registers and silent instructions exist") {
    CpuNeeds needs;
    auto nehalem = cpu_with(kNehalem);
    CHECK(needs.check(cpu_with("-avx2", haswell()), haswell()));
    CHECK(needs.check(nehalem, haswell()).error().what.ends_with("(xstate:avx, abm, bmi1)"));
    needs.start_on(nehalem, haswell());
    CHECK(needs.check(nehalem, haswell()));
}

TEST_CASE("an unknown instruction bars the nodes that lack all that its node lacked") {
    CpuNeeds needs;
    auto node = cpu_with("-avx2,-sse4_2", skylake());
    needs.note_unknown_instruction(node, skylake());
    CHECK_FALSE(needs.check(node, skylake()));
    CHECK_FALSE(needs.check(cpu_with("-xsavec", node), skylake()));
    CHECK(needs.check(cpu_with("+avx2", node), skylake()));
}

TEST_CASE("a richer node serves if it can fault CPUID, and otherwise needs consent") {
    auto fit = [](const CpuFeatures& node, const CpuFeatures& home) { return judge_fit({.cpu = node}, {.cpu = home}); };
    CHECK(fit(cpu_with("+cpuid_fault", intel()), skylake()).obstacle.empty());
    CHECK(fit(cpu_with("+cpuid_fault", intel()), amd()).obstacle.empty());
    CHECK(fit(amd(), intel()).obstacle.empty());
    CHECK(fit(cpu_with("+sha_ni", amd()), intel()).needs_consent);
    auto unsafe = fit(cpu_with("+cpuid_fault", intel()), haswell());
    CHECK(unsafe.obstacle.contains("xsavec"));
    CHECK_FALSE(unsafe.needs_consent);
    CHECK(fit(skylake(), intel()).obstacle.contains("xstate:opmask"));
}

TEST_CASE("a node whose pids end below home's is passed over with the remedy") {
    auto fit = judge_fit({.guest_pid_max = 32768}, {.pid_max = 4194304});
    CHECK(fit.obstacle.ends_with("`sysctl kernel.pid_max=4194304` there"));
}

TEST_CASE("a trapped CPUID shows no feature that home lacks, and leaves the rest alone") {
    constexpr uint32_t kAll = ~0U, kAvx2 = 1 << 5, kAvx512F = 1 << 16, kFastStrings = 1 << 9;
    auto leaf7 = masked_cpuid(7, 0, {kAll, kAll, kAll, kAll}, skylake());
    CHECK((leaf7[1] & (kAvx2 | kAvx512F | kFastStrings)) == (kAvx2 | kFastStrings));
    CHECK(masked_cpuid(0xd, 0, {0x2e7, 0, 0, 0}, skylake())[0] == kAvx);
    CHECK(masked_cpuid(4, 0, {1, 2, 3, 4}, skylake()) == CpuidAnswer{1, 2, 3, 4});
    CHECK((masked_cpuid(1, 99, {0, 0, kAll, 0}, cpu_with(kNehalem))[2] >> 26 & 7) == 0);
}
