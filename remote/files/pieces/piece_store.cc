#include "remote/files/pieces/piece_store.h"

namespace omx {

void PieceStore::put(const OwnedPiece& key, View data) {
    if (max_pieces_ == 0 || held_.contains(key)) return;
    if (held_.size() >= max_pieces_) evict();
    auto slot = memory_.write(data);
    if (!slot) return;
    auto& queue = is_read_again(key) ? share_of(key).reused : share_of(key).used_once;
    auto& [stored_key, held] = *held_.emplace(key, Held{.slot = *slot, .queue = &queue}).first;
    held.place = queue.insert(queue.end(), &stored_key);
}

bool PieceStore::get(const OwnedPiece& key, Bytes& data) {
    auto found = held_.find(key);
    if (found == held_.end()) return false;
    auto& held = found->second;
    if (!PieceMemory::read(held.slot, data)) {
        drop(found);
        return false;
    }
    auto& reused = share_of(key).reused;
    reused.splice(reused.end(), *held.queue, held.place);
    held.queue = &reused;
    return true;
}

bool PieceStore::is_read_again(const OwnedPiece& key) {
    auto found = evicted_.find({{key.piece.content}, key.owner});
    if (found == evicted_.end() || key.piece.content.bytes > max_pieces_ * pieces::kPieceBytes) return false;
    return found->second.has_returned |= found->second.offset == key.piece.offset;
}

// New pieces keep an eighth of a share, so that readers who follow each other closely always find them.
void PieceStore::evict() {
    constexpr size_t kMaxEvictedFiles = 4096;
    auto& share = std::ranges::max_element(shares_, {}, [](auto& each) { return each.second.size(); })->second;
    const auto& key = *(share.used_once.size() > share.size() / 8 ? share.used_once : share.reused).front();
    if (evicted_.size() >= kMaxEvictedFiles) evicted_.clear();
    evicted_.try_emplace({{key.piece.content}, key.owner}, Evicted{key.piece.offset});
    drop(held_.find(key));
}

void PieceStore::drop(std::map<OwnedPiece, Held>::iterator piece) {
    memory_.release(piece->second.slot);
    piece->second.queue->erase(piece->second.place);
    held_.erase(piece);
    std::erase_if(shares_, [](auto& each) { return each.second.size() == 0; });
}

}  // namespace omx
