// Translates users or groups into those that a user namespace shows.
#pragma once
#include <cstdint>
#include <string>
#include <vector>

namespace omx {

class IdMap {
public:
    // It changes nothing.
    IdMap() : ranges_{{0, 0, UINT32_MAX}} {}
    // `text` is that of a uid_map or gid_map in /proc. An id that it lacks appears as `overflow`.
    IdMap(const std::string& text, uint32_t overflow);

    [[nodiscard]] bool is_empty() const { return ranges_.empty(); }
    [[nodiscard]] uint32_t inside(uint32_t id) const;

private:
    struct Range {
        uint32_t inside = 0, outside = 0, count = 0;
    };
    std::vector<Range> ranges_;
    uint32_t overflow_ = 0;
};

}  // namespace omx
