// Keeps the files open that the node may open for its guests. A deputy makes its half of such an open later, when
// another file may have the name, so it opens the pin instead. A retired pin stays until the node has released it.
#pragma once
#include <deque>
#include <memory>
#include <unordered_map>

#include "protocol/base/unique_fd.h"
#include "protocol/metadata/names.h"

namespace omx {

class PinnedFiles {
public:
    using Pin = std::shared_ptr<UniqueFd>;

    // A quarter of the descriptors that this process may have, or none if no deputy could open them.
    static size_t default_capacity();
    explicit PinnedFiles(size_t capacity = default_capacity()) : capacity_(capacity) {}

    [[nodiscard]] size_t capacity() const { return capacity_; }
    [[nodiscard]] size_t active() const { return pins_.size() - retired_.size(); }
    [[nodiscard]] bool is_full() const { return pins_.size() >= capacity_; }
    PinId add(UniqueFd);
    // Null if there is no such pin.
    [[nodiscard]] Pin find(PinId) const;
    void retire(PinId);
    // Adds what has been retired since the last time.
    void report(NamesFrame&);
    [[nodiscard]] bool has_news() const { return !retiring_.empty(); }
    // False if not so many have been reported.
    bool release(uint64_t count);
    void release_all() { release(released_ + retired_.size() - retiring_.size()); }

private:
    size_t capacity_;
    std::unordered_map<PinId, Pin> pins_;
    std::deque<PinId> retired_;
    std::vector<PinId> retiring_;  // The last of those, of which the node has yet to hear.
    PinId last_ = 0;
    uint64_t released_ = 0;
};

}  // namespace omx
