// The calls in which a checkpoint's threads stand. Such a call may have any effect: its reply is kept with the
// checkpoint, and a rollback gives it to the thread instead of making the call again. It does no I/O.
#pragma once
#include <map>

#include "loader/image/image.h"
#include "protocol/wire/codec.h"
#include "supervisor/process/state/active_call.h"

namespace omx {

class CarriedCalls {
public:
    // For each thread of the image. `kept` is the reply that home has for it, and `running` a call that goes on there.
    // False if the checkpoint could not be restored with these.
    bool add(const ThreadState&, const KeptReply* kept, const HomeCall* running);

    // Whether this is the call that its thread has left for the checkpoint, made again. It counts as the thread's next
    // call in any case, so no later one can be taken for it.
    bool is_repeated(const CallHead&);
    void on_one_way_call(HomeTid);
    void start(HomeTid);
    void finish(HomeTid, KeptReply);
    // A handler may run first, and change what a thread goes on to do.
    void on_signal();

    [[nodiscard]] bool has_met_signal() const { return has_met_signal_; }
    [[nodiscard]] bool is_running(HomeTid) const;
    // Whether one is running that may create a descriptor, or meet a file that another thread is using.
    [[nodiscard]] bool has_far_reaching_call() const;
    [[nodiscard]] std::optional<KeptReply> reply_of(HomeTid) const;
    OMX_FIELDS(calls_, has_met_signal_)

private:
    enum class State : uint8_t { awaited, running, over };
    struct Call {
        State state = State::awaited;
        uint32_t nr = 0;
        CallArgs args{};
        std::optional<KeptReply> reply;
    };
    std::map<HomeTid, Call> calls_;
    bool has_met_signal_ = false;
};

}  // namespace omx
