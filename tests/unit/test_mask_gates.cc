#include "remote/process/traps/mask_gates.h"
#include "protocol/base/masks.h"
#include <cstring>
#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/syscall.h>

using namespace omx;

namespace {

constexpr std::initializer_list<uint8_t> kPlain{0x49, 0x89, 0xca,                            // mov %rcx, %r10
                                                0xb8, 14, 0, 0, 0, 0x0f, 0x05,               // mov $14, %eax; syscall
                                                0xc3};
constexpr std::initializer_list<uint8_t> kConstant{0x49, 0x89, 0xca, 0xb8, 14, 0, 0, 0,
                                                   0x48, 0x8d, 0x35, 0xef, 0x00, 0x00, 0x00,  // lea 0xef(%rip), %rsi: at 254
                                                   0x0f, 0x05, 0xc3};
constexpr size_t kConstantAt = 254;
constexpr long kFell = -77;                          // what these tests' way by notification returns

Bytes page_with(std::initializer_list<uint8_t> function) {
    Bytes page(4096, std::byte{0x90});
    std::memcpy(page.data(), std::data(function), function.size());
    return page;
}

// The function, rewritten to go by a gate on an island of this very process.
class Gated {
public:
    Gated(std::initializer_list<uint8_t> function, uint64_t constant = 0) {
        auto map = [](uint64_t at, size_t bytes) {
            return mmap(reinterpret_cast<void*>(at), bytes, PROT_READ | PROT_WRITE | PROT_EXEC,
                        MAP_PRIVATE | MAP_ANONYMOUS | (at ? MAP_FIXED_NOREPLACE : 0), -1, 0);
        };
        REQUIRE(map(OMX_ISLAND_BASE, OMX_ISLAND_BYTES) != MAP_FAILED);
        code_ = static_cast<std::byte*>(map(0, 4096));
        auto page = page_with(function);
        std::memcpy(page.data() + kConstantAt, &constant, sizeof constant);
        std::memcpy(code_, page.data(), page.size());
        GuestAddr start(reinterpret_cast<uint64_t>(code_));
        auto site = mask_site(View(code_, 4096), start, start + (function.size() - 1));
        REQUIRE(site);
        put(site->start, gate_jump(1));
        put(gate_address(1), gate(1, *site));
        auto fall = gate_fall(1, *site);
        int32_t fell = kFell;
        std::memcpy(fall.data() + 1, &fell, sizeof fell);
        fall[5] = fall[6] = std::byte{0x90};         // mov $kFell, %eax; no call
        put(fall_address(1), fall);
    }
    ~Gated() {
        munmap(reinterpret_cast<void*>(OMX_ISLAND_BASE), OMX_ISLAND_BYTES);
        munmap(code_, 4096);
    }
    int call(int how, const uint64_t* set, uint64_t* old) {
        return reinterpret_cast<int (*)(int, const uint64_t*, uint64_t*, size_t)>(code_)(how, set, old, sizeof *set);
    }
    omx_island_data& data() { return *reinterpret_cast<omx_island_data*>(OMX_ISLAND_DATA); }

private:
    static void put(GuestAddr at, const Bytes& bytes) { std::memcpy(reinterpret_cast<void*>(at.value), bytes.data(), bytes.size()); }
    std::byte* code_;
};

uint64_t mask_of_this_thread() {
    uint64_t mask = 0;
    syscall(SYS_rt_sigprocmask, SIG_BLOCK, nullptr, &mask, sizeof mask);
    return mask;
}

}  // namespace

TEST_CASE("a gate lets through what a library does around its threads, and nothing else") {
    const uint64_t before = mask_of_this_thread(), all = ~uint64_t{0}, some = before | bit(SIGUSR2), its_last = ~bit(kChangesIds);
    uint64_t old = 0;
    Gated f(kPlain);
    CHECK(f.call(SIG_BLOCK, &all, &old) == kFell);               // it is closed
    f.data().gate_mask = before, f.data().gates_open = 1;
    CHECK(f.call(SIG_BLOCK, &all, &old) == 0);
    CHECK(old == before);
    CHECK(mask_of_this_thread() == ~kNeverBlocked);
    CHECK(f.call(SIG_SETMASK, &some, nullptr) == kFell);
    CHECK(f.call(SIG_UNBLOCK, &all, nullptr) == kFell);
    CHECK(f.call(SIG_BLOCK, nullptr, &old) == kFell);
    CHECK(mask_of_this_thread() == ~kNeverBlocked);
    CHECK(f.call(SIG_SETMASK, &its_last, nullptr) == 0);
    CHECK(f.call(SIG_SETMASK, &before, nullptr) == 0);
    CHECK(mask_of_this_thread() == before);
}

TEST_CASE("a gate knows the constant mask that its site names") {
    const uint64_t before = mask_of_this_thread();
    uint64_t old = 0;
    Gated f(kConstant, ~uint64_t{0});
    f.data().gate_mask = before, f.data().gates_open = 1;
    CHECK(f.call(SIG_SETMASK, nullptr, &old) == 0);
    CHECK(mask_of_this_thread() == ~kNeverBlocked);
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &before, nullptr, sizeof before);
    CHECK(old == before);
}

TEST_CASE("other shapes of rt_sigprocmask have no gate, nor has one that is jumped into") {
    GuestAddr start(0x10000);
    auto page = page_with(kConstant);
    auto end = start + (kConstant.size() - 1);
    auto site = mask_site(View(page), start, end);
    REQUIRE(site);
    CHECK(site->start == start + 3);
    CHECK(site->end() == end);
    CHECK(site->constant == start + kConstantAt);
    CHECK(site->middle(end.value - 2));
    CHECK_FALSE(site->middle(end.value));
    CHECK_FALSE(mask_site(View(page), start, end + 1));
    CHECK_FALSE(mask_site(View(page), start, start + 5000));
    CHECK_FALSE(mask_site(View(page), start, start));
    page[100] = std::byte{0xeb}, page[101] = std::byte(15 - 102);             // a jump to its system call
    CHECK_FALSE(mask_site(View(page), start, end));
    page = page_with(kConstant), page[4] = std::byte{13};                     // another call
    CHECK_FALSE(mask_site(View(page), start, end));
}

TEST_CASE("who stands in a gate does so before or behind his call") {
    auto gate = gate_address(2).value, fall = fall_address(2).value;
    CHECK(at_gate(2, gate) == AtGate::before);
    CHECK(at_gate(2, gate + 58) == AtGate::before);
    CHECK(at_gate(2, gate + 60) == AtGate::behind);
    CHECK(at_gate(2, gate + 74) == AtGate::before);
    CHECK(at_gate(2, fall + 5) == AtGate::before);
    CHECK(at_gate(2, fall + 7) == AtGate::behind);
    CHECK_FALSE(at_gate(1, gate));
    CHECK_FALSE(at_gate(3, fall));
    CHECK(in_gates(gate));
    CHECK_FALSE(in_gates(OMX_ISLAND_STUBS));
}
