#include "remote/process/state/island_state.h"
#include "loader/blobs.h"
#include <algorithm>
#include <cstring>

namespace omx {
namespace {

const omx_island_entries& entries() {
    static const auto e = [] {
        omx_island_entries read{};
        std::memcpy(&read, island_code().data(), sizeof read);
        return read;
    }();
    return e;
}

bool in_code(uint64_t rip) { return rip >= OMX_ISLAND_CODE && rip < OMX_ISLAND_CODE + OMX_ISLAND_CODE_BYTES; }
bool in_stubs(uint64_t rip) {
    return rip >= OMX_ISLAND_STUBS && rip < OMX_ISLAND_STUBS + uint64_t{OMX_SITES} * OMX_STUB_BYTES;
}
uint64_t stub_at(uint64_t index) { return OMX_ISLAND_STUBS + index * OMX_STUB_BYTES; }

user_regs_struct with_frame(user_regs_struct r, const omx_island_frame& f) {
    r.rdi = f.rdi, r.rsi = f.rsi, r.rdx = f.rdx, r.r10 = f.r10, r.r8 = f.r8, r.r9 = f.r9;
    r.rbx = f.rbx, r.rbp = f.rbp, r.r12 = f.r12, r.r13 = f.r13, r.r14 = f.r14, r.r15 = f.r15;
    return r;
}

constexpr uint64_t kCarryFlag = 1, kZeroFlag = 0x40, kMoveBytes = 5;

// The jump's second instruction may lie where the system call was, so only rcx tells the two apart.
bool is_in_jump(const user_regs_struct& r, std::span<const CallSite> sites) {
    uint64_t index = (r.rcx - OMX_DOORS) / OMX_DOOR_BYTES;
    if (index >= sites.size() || r.rcx != OMX_DOORS + index * OMX_DOOR_BYTES) return false;
    return r.rip == sites[index].address + kMoveBytes || r.rip == r.rcx || r.rip - stub_at(index) < OMX_STUB_START;
}

std::optional<WayOut> way_out_of_code(user_regs_struct r, std::span<const CallSite> sites, const omx_island_data& data,
                                      const omx_island_frame& frame) {
    const auto& e = entries();
    // Another thread may have the lock by now, so the data is no longer this call's.
    bool is_unlocked = r.rip == e.answered || r.rip == e.released;
    uint64_t index = is_unlocked ? (r.rcx - OMX_ISLAND_STUBS) / OMX_STUB_BYTES : data.site;
    if (index >= sites.size()) return std::nullopt;
    bool is_committed = (r.rip >= e.committed && r.rip <= e.answered) || (r.rip == e.tried && (r.eflags & kZeroFlag));
    if (!is_unlocked && r.rip != e.common) r.rsp = data.saved_rsp;
    if (!is_unlocked && (r.rip < e.common || r.rip >= e.framed)) {
        r = with_frame(r, frame);
        r.rax = is_committed ? static_cast<uint64_t>(data.result) : frame.rax;
    }
    r.orig_rax = ~uint64_t{0};
    r.rip = stub_at(index) + (is_committed ? OMX_STUB_DONE : OMX_STUB_CALL);
    return WayOut{r, !is_unlocked};
}

}  // namespace

bool is_on_island(uint64_t address) { return address >= OMX_ISLAND_BASE && address < OMX_ISLAND_BASE + OMX_ISLAND_BYTES; }

bool in_island(const user_regs_struct& r) { return in_code(r.rip) || in_stubs(r.rip); }

std::optional<WayOut> way_out(const user_regs_struct& r, std::span<const CallSite> sites, const omx_island_data& data,
                              const omx_island_frame& frame) {
    if (in_code(r.rip)) return way_out_of_code(r, sites, data, frame);
    WayOut out{r};
    out.regs.orig_rax = ~uint64_t{0};
    if (is_in_jump(r, sites)) {
        out.regs.rip = sites[(r.rcx - OMX_DOORS) / OMX_DOOR_BYTES].address;
        return out;
    }
    uint64_t index = (r.rip - OMX_ISLAND_STUBS) / OMX_STUB_BYTES, offset = r.rip - stub_at(index);
    if (index >= sites.size() || offset >= OMX_STUB_CALL) return std::nullopt;
    out.has_lock = offset == OMX_STUB_TRIED ? !(r.eflags & kCarryFlag) : offset > OMX_STUB_TRIED;
    out.regs.rip = stub_at(index) + OMX_STUB_CALL;
    return out;
}

std::optional<uint64_t> place_in_program(uint64_t rip, std::span<const CallSite> sites) {
    uint64_t index = (rip - OMX_ISLAND_STUBS) / OMX_STUB_BYTES, offset = rip - stub_at(index);
    if (index >= sites.size() || offset < OMX_STUB_CALL) return std::nullopt;
    return sites[index].call + offset - OMX_STUB_CALL;
}

std::optional<uint64_t> place_in_stub(uint64_t rip, std::span<const CallSite> sites) {
    for (size_t i = 0; i < sites.size(); i++)
        if (!sites[i].is_gone && (rip == sites[i].call || rip == sites[i].behind_call())) return stub_at(i) + OMX_STUB_CALL + rip - sites[i].call;
    return std::nullopt;
}

std::optional<uint64_t> place_in_stub(const user_regs_struct& r, std::span<const CallSite> sites) {
    return is_in_jump(r, sites) ? std::nullopt : place_in_stub(r.rip, sites);
}

std::optional<uint64_t> place_after_trap(uint64_t rip, std::span<const CallSite> sites) {
    auto has_trapped = [&](const CallSite& site) { return !site.lead() && rip == site.address + OMX_SITE_TRAP; };
    return std::ranges::any_of(sites, has_trapped) ? place_in_stub(rip - 1, sites) : std::nullopt;
}

bool is_unguarded(uint64_t rip, std::span<const CallSite> sites) {
    return std::ranges::any_of(sites, [&](const CallSite& site) { return site.lead() && site.covers(rip); });
}

}  // namespace omx
