// Pipes whose ends all belong to this worker's guests. Their data stays here until an end is used for anything but
// reading or writing.
#pragma once
#include "remote/files/delegation/delegation.h"

namespace omx {

class LocalPipes {
public:
    struct Hooks {
        std::function<void(GuestThread&, const GuestCall&, int64_t result)> answer;
        std::function<void(const ParkedCall&)> forward;
        std::function<void(HomePid)> end_loans;
    };
    LocalPipes(Loop& loop, Guests& guests, DelegationOutbox& outbox, Hooks hooks)
        : guests_(guests),
          outbox_(outbox),
          hooks_(std::move(hooks)),
          idle_check_(loop, [this] { return_idle(); }),
          quiet_check_(loop, [this] { return_quiet(); }) {}

    // All ends belong to running guests. False if one of their calls at home stands in the way.
    bool accept(const delegation::PipeOffer&);
    [[nodiscard]] bool has(HomePid pid, int fd) const { return ends_.contains({pid, fd}); }
    // False if the call has to be forwarded.
    bool serve(GuestThread&, const GuestCall&);
    void on_data(const delegation::PipeData&);
    // A forwarded call on that descriptor is over.
    void on_reply(HomePid, int fd);
    void give_back(delegation::Id);
    // Each pipe of the process that such a call concerns.
    void give_back(HomePid, const DescriptorUse&);
    // Removes the waiting calls of a process, for a signal to interrupt them.
    std::vector<ParkedCall> take_parked(HomePid);

    // For the guest's island. The descriptor must be an end of one of the pipes.
    Loan lend(HomePid, int fd);
    [[nodiscard]] View peek(HomePid, int fd, uint32_t bytes) const;
    void end_loans(HomePid);
    // False if the island could not have made that call. Calls that wait for it go on at the next wake().
    bool replay(HomePid, const omx_record&, View written);
    void wake();

private:
    // While it is `draining`, forwarded calls are still in flight. Then home is asked for what its pipe holds.
    enum class Phase : uint8_t { draining, taking, local };
    struct Pipe {
        delegation::PipeOffer offer;
        Phase phase = Phase::draining;
        bool has_spilled = false, was_read = true;
        Bytes buffer;
        size_t consumed = 0;
        int64_t total_read = 0, read_at_last_check = -1;
        uint64_t lent = 0;  // What islands may still write.
        std::deque<ParkedCall> parked;
        [[nodiscard]] View unread() const { return View(buffer).subspan(consumed); }
        void take(size_t bytes) { consumed += bytes, total_read += static_cast<int64_t>(bytes), was_read = true; }
        void append(View data);
        [[nodiscard]] bool has_room(uint64_t bytes) const;
    };
    struct End {
        delegation::Id id;
        bool writes;
        bool has_credit = false;
    };
    CallsInFlight calls_at_home(const delegation::PipeOffer&);
    CallOutcome attempt(Pipe&, GuestThread&, const GuestCall&);
    void drain(Pipe&);
    void advance(Pipe&);
    void return_idle();
    void return_quiet();

    Guests& guests_;
    DelegationOutbox& outbox_;
    Hooks hooks_;
    std::map<delegation::Id, Pipe> pipes_;
    std::map<std::pair<HomePid, int>, End> ends_;
    std::set<delegation::Id> stirred_;
    Alarm idle_check_, quiet_check_;
    Bytes data_;
};

}  // namespace omx
