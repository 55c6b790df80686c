// The leader's connection to the daemon for slots. It owns the last grant, and how many tasks the job has wanted to run
// at once. It connects only when a task asks for a slot.
#pragma once
#include "policy/cluster/granted_slots.h"
#include "protocol/cluster/daemon_socket.h"

namespace omx {

class SlotClient {
public:
    struct Hooks {
        std::function<SlotRequest()> present_use;
        std::function<void()> on_grant;
    };
    SlotClient(Loop& loop, std::string daemon, Hooks hooks)
        : loop_(loop), daemon_(std::move(daemon)), hooks_(std::move(hooks)) {}

    // A task with these rules is starting, and would be one of so many. Returns whether a new grant is on its way.
    bool want(float tasks, const PlacementRules&, double now);
    // Several times a second. It renews the grant for as long as the job has such tasks.
    void tick(double now);
    void tell(const TaskPlaced& placed) {
        if (channel_) channel_->send({placed});
    }
    GrantedSlots& slots() { return slots_; }

private:
    void ask(double now);
    void on_message(const DaemonMessage&);

    Loop& loop_;
    std::string daemon_;
    Hooks hooks_;
    std::optional<DaemonChannel> channel_;
    GrantedSlots slots_;
    PlacementRules rules_;
    float peak_ = 0, former_peak_ = 0, asked_for_ = 0;
    double peak_since_ = 0, wanted_at_ = 0, next_connection_ = 0;
    bool awaits_grant_ = false;
};

}  // namespace omx
