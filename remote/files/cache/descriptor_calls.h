// Keeps guests' descriptor tables in step with home's, and answers the calls that only change a table. Their results
// are known, so home hears of them only ahead of the guest's next forwarded call.
#pragma once
#include <unordered_map>

#include "remote/process/records/guest.h"

namespace omx {

class DescriptorCalls : GuestNames {
public:
    DescriptorCalls(const Features& features, Guests& guests, OneWayCalls& one_way, Delegations& delegations)
        : features_(features), guests_(guests), one_way_(one_way), delegations_(delegations) {}

    void join(GuestRegistry&);
    // The call's result, unless home has to make it.
    std::optional<int64_t> serve(Thread&, const GuestCall&);
    // The table must have its open file.
    std::optional<int64_t> close(Thread&, const GuestCall&);
    // The number for a descriptor that the node may make without waiting for home.
    std::optional<int> next_number(Thread&, int from = 0);
    void before_forwarding(Thread&, uint32_t nr, const CallArgs&);
    // Returns the open file that the call has made, if any.
    OpenFile* on_reply(Thread&, const GuestCall&, const ReplyHead&);
    void on_fork(Process& parent, Process& child, uint64_t clone_flags);

private:
    struct Flight {
        DescriptorTable::Ticket ticket;
        bool is_alone = false, is_unreplaced = false;  // By the calls of other threads when it left.
        std::optional<int> input_flags;  // It duplicates the only descriptor of a confined, read-only file.
    };
    std::optional<int64_t> duplicate(Thread&, const GuestCall&, std::optional<int> target, bool closes_on_exec);
    std::optional<int64_t> replace(Thread&, const GuestCall&);
    std::optional<int64_t> control(Thread&, const GuestCall&);
    void tell(Thread&, const GuestCall&, int result, uint64_t subject = 0);
    [[nodiscard]] bool others_change_table(const Thread&, bool only_by_replacing = false);
    void forget_limits();
    OpenFile* follow(Thread&, const GuestCall&, int result, const Flight&);

    const Features& features_;
    Guests& guests_;
    OneWayCalls& one_way_;
    Delegations& delegations_;
    std::unordered_map<HomeTid, Flight> flights_;
};

// Whether the worker may rely on the process's table, and let calls on it leave without a reply.
bool has_own_table(const GuestProcess&);

}  // namespace omx
