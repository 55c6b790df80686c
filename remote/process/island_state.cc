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
uint64_t stub_offset(uint64_t rip) { return (rip - OMX_ISLAND_STUBS) % OMX_STUB_BYTES; }
uint64_t stub_of(const user_regs_struct& r, const omx_island_data& data) {
    if (in_stubs(r.rip)) return r.rip - stub_offset(r.rip);
    return OMX_ISLAND_STUBS + uint64_t{data.site} * OMX_STUB_BYTES;
}

// Not begun in earnest: no register but rsp has changed.
bool untouched(const user_regs_struct& r) {
    if (in_stubs(r.rip)) return stub_offset(r.rip) < OMX_STUB_CALLED;
    return r.rip >= entries().common && r.rip < entries().framed;
}

user_regs_struct with_frame(user_regs_struct r, const omx_island_frame& f) {
    r.rdi = f.rdi, r.rsi = f.rsi, r.rdx = f.rdx, r.r10 = f.r10, r.r8 = f.r8, r.r9 = f.r9;
    r.rbx = f.rbx, r.rbp = f.rbp, r.r12 = f.r12, r.r13 = f.r13, r.r14 = f.r14, r.r15 = f.r15;
    return r;
}

// On the guest's own stack, in no call of the kernel's.
user_regs_struct off_island(user_regs_struct r, const omx_island_data& data) {
    r.rsp = data.saved_rsp;
    r.orig_rax = ~uint64_t{0};
    return r;
}

}  // namespace

unsigned stub_index(const user_regs_struct& r, const omx_island_data& data) {
    return static_cast<unsigned>((stub_of(r, data) - OMX_ISLAND_STUBS) / OMX_STUB_BYTES);
}

bool is_on_island(uint64_t address) { return address >= OMX_ISLAND_BASE && address < OMX_ISLAND_BASE + OMX_ISLAND_BYTES; }

bool in_island(const user_regs_struct& r) { return in_code(r.rip) || in_stubs(r.rip); }

bool is_in_island_call(const user_regs_struct& r) {
    return in_code(r.rip) || (in_stubs(r.rip) && stub_offset(r.rip) < OMX_STUB_DONE);
}

bool needs_frame(const user_regs_struct& r) {
    return !untouched(r) && !(in_stubs(r.rip) && stub_offset(r.rip) == OMX_STUB_CALL);
}

user_regs_struct before_call(const user_regs_struct& r, const omx_island_data& data, const omx_island_frame* frame,
                             uint64_t site) {
    auto to = r;
    if (frame && needs_frame(r)) {
        to = with_frame(r, *frame);
        to.rax = frame->rax;
    }
    uint64_t at = stub_offset(r.rip);
    bool on_its_own_stack = in_stubs(r.rip) && (at <= OMX_STUB_SAVED || at == OMX_STUB_CALL);
    if (!on_its_own_stack) to.rsp = data.saved_rsp;
    to.orig_rax = ~uint64_t{0};
    to.rip = site;
    return to;
}

user_regs_struct call_by_notification(const user_regs_struct& r, const omx_island_data& data, const omx_island_frame& frame) {
    auto to = off_island(with_frame(r, frame), data);
    to.rax = frame.rax;
    to.rip = stub_of(r, data) + OMX_STUB_CALL;
    return to;
}

}  // namespace omx
