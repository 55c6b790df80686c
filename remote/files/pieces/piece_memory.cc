#include "remote/files/pieces/piece_memory.h"

#include <sys/mman.h>

#include <atomic>

namespace omx {
namespace {
constexpr size_t kSlabBytes = 16 << 20;
}  // namespace

PieceMemory::~PieceMemory() {
    for (auto* chunk : chunks_) munmap(chunk, kSlabBytes);
}

bool PieceMemory::grow() {
    void* chunk = mmap(nullptr, kSlabBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (chunk == MAP_FAILED) return false;
    madvise(chunk, kSlabBytes, MADV_NOHUGEPAGE);  // The kernel could no longer take pages that it has merged.
    madvise(chunk, kSlabBytes, MADV_DONTDUMP);
    chunks_.push_back(static_cast<std::byte*>(chunk));
    for (size_t at = 0; at < kSlabBytes; at += pieces::kPieceBytes) free_.push_back(chunks_.back() + at);
    return true;
}

std::optional<PieceMemory::Slot> PieceMemory::write(View piece) {
    if (piece.size() > pieces::kPieceBytes || (free_.empty() && !grow())) return std::nullopt;
    Slot slot{.data = {free_.back(), piece.size()}};
    free_.pop_back();
    slot.witnesses.fill(kPageBytes);
    for (size_t at = 0; at < piece.size(); at += kPageBytes) {
        auto page = piece.subspan(at, std::min(kPageBytes, piece.size() - at));
        auto witness = std::ranges::find_if(page, [](std::byte each) { return each != std::byte{0}; });
        if (witness != page.end()) slot.witnesses.at(at / kPageBytes) = static_cast<uint16_t>(witness - page.begin());
    }
    madvise(slot.data.data(), piece.size(), MADV_POPULATE_WRITE);  // It saves a fault for each page.
    std::memcpy(slot.data.data(), piece.data(), piece.size());
    firm_.push_back(slot.data.data());
    if (firm_.size() > max_firm_) {
        madvise(firm_.front(), pieces::kPieceBytes, MADV_FREE);
        firm_.pop_front();
    }
    return slot;
}

// A page never comes back, so one that is there after the copy was there during it.
bool PieceMemory::read(const Slot& slot, Bytes& piece) {
    piece.assign(slot.data.begin(), slot.data.end());
    std::atomic_thread_fence(std::memory_order_seq_cst);
    const volatile std::byte* page = slot.data.data();
    for (auto witness : slot.witnesses) {
        if (witness < kPageBytes && page[witness] == std::byte{0}) return false;
        page += kPageBytes;
    }
    return true;
}

}  // namespace omx
