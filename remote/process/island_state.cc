#include "remote/process/island_state.h"
#include "loader/blobs.h"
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

std::optional<WayOut> way_out_of_code(user_regs_struct r, std::span<const CallSite> sites, const omx_island_data& data,
                                      const omx_island_frame& frame, bool faulted) {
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
    r.rip = is_committed ? stub_at(index) + OMX_STUB_DONE : faulted ? stub_at(index) + OMX_STUB_CALL : sites[index].address;
    return WayOut{r, !is_unlocked};
}

}  // namespace

bool is_on_island(uint64_t address) { return address >= OMX_ISLAND_BASE && address < OMX_ISLAND_BASE + OMX_ISLAND_BYTES; }

bool in_island(const user_regs_struct& r) { return in_code(r.rip) || in_stubs(r.rip); }

std::optional<WayOut> way_out(const user_regs_struct& r, std::span<const CallSite> sites, const omx_island_data& data,
                              const omx_island_frame& frame, bool faulted) {
    if (in_code(r.rip)) return way_out_of_code(r, sites, data, frame, faulted);
    for (size_t i = 0; i < sites.size(); i++) {
        uint64_t in_stub = r.rip - stub_at(i);
        if (in_stub > OMX_STUB_CALL && r.rip != sites[i].address + kMoveBytes && r.rip != OMX_DOORS + i * OMX_DOOR_BYTES) continue;
        WayOut out{r, in_stub == OMX_STUB_TRIED ? !(r.eflags & kCarryFlag) : in_stub > OMX_STUB_TRIED && in_stub < OMX_STUB_CALL};
        out.regs.rip = sites[i].address, out.regs.orig_rax = ~uint64_t{0};
        return out;
    }
    return std::nullopt;
}

std::optional<uint64_t> place_in_program(uint64_t rip, std::span<const CallSite> sites) {
    uint64_t index = (rip - OMX_ISLAND_STUBS) / OMX_STUB_BYTES, offset = rip - stub_at(index);
    if (index >= sites.size() || offset < OMX_STUB_CALL) return std::nullopt;
    return sites[index].address + std::min<uint64_t>(offset - OMX_STUB_CALL, sites[index].original.size());
}

std::optional<uint64_t> place_in_stub(uint64_t rip, uint64_t offset, std::span<const CallSite> sites) {
    for (size_t i = 0; i < sites.size(); i++)
        if (rip == sites[i].address + offset) return stub_at(i) + OMX_STUB_DONE;
    return std::nullopt;
}

}  // namespace omx
