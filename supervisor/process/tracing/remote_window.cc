#include "supervisor/process/tracing/remote_window.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include "supervisor/base/slow_io/tracee_memory.h"

namespace omx::remote_window {

using namespace remote_memory;

namespace {

static_assert(kWindowBytes == OMX_WINDOW_SPAN);

Slot& slot_of(DeputyThread& t) { return t.process->slots->slot(t.slot); }
uint64_t address_in_slot(const DeputyThread& t, size_t offset) {
    return SlotMemory::slot_address(t.slot).value + offset;
}

SlotOp duplicate(uint64_t from, const Region& region, uint64_t to) {
    return op(SYS_mremap, {from, 0, region.end - region.start, MREMAP_MAYMOVE | MREMAP_FIXED, to});
}

// So many bytes of an access, from its byte `first` on, in a word that crosses no cache line.
struct Piece {
    uint64_t word, shift, first, bytes;
};

std::vector<Piece> pieces_of(const Access& access) {
    std::vector<Piece> pieces;
    for (uint64_t done = 0; done < access.bytes; done += pieces.back().bytes) {
        uint64_t at = OMX_WINDOW_BASE + access.offset + done;
        uint64_t word = at % 8 + access.bytes - done <= 8 ? at / 8 * 8 : std::min(at, (at | 63) - 7);
        pieces.push_back({word, 8 * (at - word), done, std::min(access.bytes - done, word + 8 - at)});
    }
    return pieces;
}

SlotOp atomic_op(const Access& access, const Piece& piece) {
    auto [first, second, third] = access.operands;
    uint64_t bits = mask_of(piece.bytes) << piece.shift;
    switch (access.kind) {
        case AccessKind::load:
            return op(SYS_futex, {piece.word}, OMX_OP_ATOMIC);
        case AccessKind::store:
            std::memcpy(&first, std::as_bytes(std::span(access.operands)).data() + piece.first, piece.bytes);
            return op(SYS_futex, {piece.word, bits, 0, first << piece.shift}, OMX_OP_ATOMIC);
        case AccessKind::update:
            return op(SYS_futex, {piece.word, bits, first << piece.shift, second << piece.shift, third << piece.shift},
                      OMX_OP_ATOMIC);
        default:
            return op(SYS_futex, {piece.word, bits, 0, second << piece.shift, 0, first << piece.shift},
                      OMX_OP_ATOMIC | OMX_OP_IF_EQUAL);
    }
}

}  // namespace

Ops map_in(const Image& image) {
    Ops ops;
    for (const auto& region : remote_regions(image))
        ops.push_back(duplicate(region.start, region, OMX_WINDOW_BASE + region.file_offset));
    return ops;
}

Result<Ops> map_back(const Image& image) {
    Ops ops;
    for (const auto& region : remote_regions(image)) {
        if (region.file_offset >= kWindowBytes) return fail("its remote memory is not here");
        ops.push_back(duplicate(OMX_WINDOW_BASE + region.file_offset, region, region.start));
        ops.push_back(op(SYS_mprotect, {region.start, region.end - region.start, region.prot}));
    }
    return ops;
}

// Populating fails where the access would fault, as behind the end of a file.
Ops carry_out(DeputyThread& t, const Access& access) {
    constexpr uint64_t kSecondNs = 1'000'000'000;
    uint64_t at = OMX_WINDOW_BASE + access.offset;
    uint64_t advice = access.kind == AccessKind::load ? MADV_POPULATE_READ : MADV_POPULATE_WRITE;
    Ops ops{op(SYS_madvise, {at - at % OMX_PAGE, at % OMX_PAGE + access.bytes, advice}, OMX_OP_STOP_ON_ERROR),
            guard_robust_word(t, access.robust_word)};
    if (access.kind > AccessKind::store) slot_of(t).last_word = static_cast<uint32_t>(access.offset);
    if (access.kind != AccessKind::futex) {
        for (const auto& piece : pieces_of(access)) ops.push_back(atomic_op(access, piece));
        return ops;
    }
    auto [value, bitset, nanoseconds] = access.operands;
    slot_of(t).time_out = {nanoseconds / kSecondNs, nanoseconds % kSecondNs};
    auto time_out = nanoseconds == kNoTimeOut ? 0 : address_in_slot(t, offsetof(Slot, time_out));
    return {ops.back(), op(SYS_futex, {at, access.futex_operation, value, time_out, 0, bitset},
                           access.may_wait() ? OMX_OP_GUEST_CALL : 0)};
}

Value old_content(DeputyThread& t, const Access& access) {
    Value content{};
    const auto* done = &slot_of(t).ops[2];
    for (const auto& piece : pieces_of(access)) {
        auto word = static_cast<uint64_t>(done++->result) >> piece.shift;
        std::memcpy(std::as_writable_bytes(std::span(content)).data() + piece.first, &word, piece.bytes);
    }
    return content;
}

Result<uint32_t> robust_word_of(HomeTid tid, const Image& image) {
    if (std::ranges::none_of(image.files, is_remote)) return 0;
    TraceeMemory memory(tid);
    auto word = only_robust_mutex(tid, memory);
    if (!word) return fail("it holds several robust mutexes, and shares memory with a process that stays");
    for (const auto& region : remote_regions(image))
        if (region.start <= *word && *word < region.end)
            return static_cast<uint32_t>(region.file_offset + *word - region.start);
    return 0;
}

// The list is empty, and the word is its pending entry.
SlotOp guard_robust_word(DeputyThread& t, uint32_t word) {
    auto head = address_in_slot(t, offsetof(Slot, robust_list));
    slot_of(t).robust_list = {head, 0, OMX_WINDOW_BASE + uint64_t{word}};
    return op(SYS_set_robust_list, {word ? head : 0, sizeof(robust_list_head)}, OMX_OP_MAY_FAIL);
}

Ops wake_for_lost_guest(DeputyProcess& p) {
    constexpr size_t kMaxWords = 48;
    std::set<uint64_t> words;
    Ops ops;
    for (auto& [tid, t] : p.threads)
        if (auto word = slot_of(*t).last_word; word && words.size() < kMaxWords && words.insert(word).second)
            ops.push_back(op(SYS_futex, {OMX_WINDOW_BASE + uint64_t{word}, FUTEX_WAKE, INT32_MAX}, OMX_OP_MAY_FAIL));
    return ops;
}

}  // namespace omx::remote_window
