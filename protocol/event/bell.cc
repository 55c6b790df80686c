#include "protocol/event/bell.h"
#include "protocol/event/children.h"
#include <poll.h>

namespace omx {

namespace {

class UringBell : public Bell {
public:
    // The ring must stay where it is, so it is set up in place.
    bool open() {
        constexpr unsigned flags = IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_TASKRUN_FLAG;
        open_ = io_uring_queue_init(1, &ring_, flags) == 0;
        if (open_ && !can_wait_for_children(ring_)) signals_ = signals_of_children();
        return open_;
    }
    ~UringBell() override { if (open_) io_uring_queue_exit(&ring_); }

    // One request at a time. One that has gone off finds nothing if the news has been taken since, and then waits on by itself:
    // another one each time would leave thousands, all of which each stop wakes.
    void listen() override {
        if (!rang()) return;
        if (listens_) io_uring_get_events(&ring_);
        if (auto over = io_uring_cq_ready(&ring_)) io_uring_cq_advance(&ring_, over), listens_ = false;
        if (listens_) return;
        if (auto request = io_uring_get_sqe(&ring_)) {       // else the last one was never taken: it goes now
            if (signals_) io_uring_prep_poll_add(request, signals_.get(), POLLIN);
            else prepare_wait_for_children(request);
        }
        listens_ = io_uring_submit_and_get_events(&ring_) == 1;
    }

    // A request that goes off puts its work off until we call the kernel, and says so in the ring.
    bool rang() const override {
        return !listens_ || io_uring_cq_ready(&ring_) > 0 || (IO_URING_READ_ONCE(*ring_.sq.kflags) & IORING_SQ_TASKRUN);
    }

private:
    UniqueFd signals_;                   // if they are what tells
    io_uring ring_{};
    bool open_ = false, listens_ = false;
};

}  // namespace

std::unique_ptr<Bell> Bell::of_children() {
    auto bell = std::make_unique<UringBell>();
    if (!bell->open()) return nullptr;
    return bell;
}

}  // namespace omx
