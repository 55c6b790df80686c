// Counts the scans of one container's images that are under way, and keeps what waits for their end.
#pragma once
#include <functional>
#include <utility>
#include <vector>

namespace omx {

class ScanCount {
public:
    void begin() { begun_++; }
    void end() {
        if (++ended_ < begun_) return;
        for (const auto& go_on : std::exchange(waiting_, {})) go_on();
    }
    // False if none is under way. Otherwise `go_on` is called when that is so.
    bool await(std::function<void()> go_on) {
        if (ended_ < begun_) waiting_.push_back(std::move(go_on));
        return ended_ < begun_;
    }

private:
    size_t begun_ = 0, ended_ = 0;
    std::vector<std::function<void()>> waiting_;
};

}  // namespace omx
