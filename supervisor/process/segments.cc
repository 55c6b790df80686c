#include "supervisor/process/segments.h"

#include <sys/shm.h>
#include <sys/uio.h>

#include <algorithm>

#include "supervisor/calls/slot.h"

namespace omx {

namespace {
constexpr uint64_t kRoomBytes = 2 << 20;         // whatever pages it has, they are aligned there
}  // namespace

uint64_t Segments::room_for(HomePid pid, uint64_t bytes) const {
    uint64_t at = OMX_SEGMENTS_BASE;
    auto overlaps = [&](auto& p) { return p.pid == pid && p.at <= at + bytes && at < p.at + p.bytes; };
    while (std::ranges::any_of(places_, overlaps)) at += kRoomBytes;
    return at;
}

void Segments::attached(Place place) {
    if (places_.empty()) attachers_.clear();
    attachers_.insert(place.pid);
    places_.push_back(place);
}

std::optional<Segments::Place> Segments::detached(HomePid pid, int id, bool writable) {
    auto p = std::ranges::find_if(places_, [&](auto& each) {
        return each.pid == pid && each.id == id && each.writable == writable;
    });
    if (p == places_.end()) return std::nullopt;
    auto place = *p;
    places_.erase(p);
    return place;
}

void Segments::inherit(HomePid parent, HomePid child) {
    auto before = places_;
    for (auto p : before)
        if (p.pid == parent) p.pid = child, attached(p);
}

std::vector<Segments::Place> Segments::take(HomePid pid) {
    std::vector<Place> its;
    std::ranges::copy_if(places_, std::back_inserter(its), [&](auto& p) { return p.pid == pid; });
    std::erase_if(places_, [&](auto& p) { return p.pid == pid; });
    return its;
}

bool Segments::others_have(int id) const {
    shmid_ds about{};
    if (shmctl(id, IPC_STAT, &about) < 0) return false;
    return about.shm_nattch > static_cast<uint64_t>(std::ranges::count(places_, id, &Place::id));
}

bool Segments::others_had(int id) const {
    shmid_ds about{};
    return shmctl(id, IPC_STAT, &about) == 0 && !attachers_.contains(HomePid(about.shm_lpid));
}

bool Segments::read(int id, std::span<std::byte> all, uint64_t offset) const {
    return std::ranges::any_of(places_, [&](auto& p) {
        iovec to{all.data(), all.size()}, from{reinterpret_cast<void*>(p.at + offset), all.size()};
        return p.id == id && process_vm_readv(p.pid.value, &to, 1, &from, 1, 0) == static_cast<ssize_t>(all.size());
    });
}

bool Segments::write(int id, uint64_t offset, View data) const {
    return std::ranges::any_of(places_, [&](auto& p) {
        iovec from{const_cast<std::byte*>(data.data()), data.size()};
        iovec to{reinterpret_cast<void*>(p.at + offset), data.size()};
        return p.id == id && p.writable &&
               process_vm_writev(p.pid.value, &from, 1, &to, 1, 0) == static_cast<ssize_t>(data.size());
    });
}

}  // namespace omx
