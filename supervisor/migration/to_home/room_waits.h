// Keeps a guest that must come home frozen on its node until home has memory for it. It owns the times at which those
// waits began. It calls higher layers only through its hook.
#pragma once
#include <map>

#include "supervisor/process/records/deputies.h"

namespace omx {

// Whether home can take so much memory of this process now.
bool home_has_room(HomePid, uint64_t bytes);

class RoomWaits {
public:
    using Clock = std::chrono::steady_clock;
    struct Hooks {
        std::function<void(HomePid)> try_again;
        std::function<void(const std::string&)> say;
    };
    RoomWaits(Loop& loop, std::chrono::seconds patience, Hooks hooks)
        : patience_(patience), hooks_(std::move(hooks)), next_try_(loop, [this] { try_again(); }) {}

    // For a process whose image has come. True: its memory fits. False: it waits. An error: it cannot come.
    Result<bool> admits(const DeputyProcess&);

private:
    struct Wait {
        Clock::time_point since;  // Of its Homecoming, which tells one attempt from the next.
        bool is_announced = false;
    };
    void try_again();

    std::chrono::seconds patience_;
    Hooks hooks_;
    std::map<HomePid, Wait> waiting_, retried_;
    Alarm next_try_;
};

// Of a process that waits so. 0 for any other.
uint64_t awaited_bytes(const DeputyProcess&);

}  // namespace omx
