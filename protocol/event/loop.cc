#include "protocol/event/loop.h"
#include "protocol/base/allowance.h"
#include "protocol/event/children.h"
#include "protocol/event/watches.h"

namespace omx {

Result<std::unique_ptr<Loop>> Loop::make(LoopKind kind) {
    if (kind == LoopKind::epoll) return make_epoll_loop();
    if (kind == LoopKind::io_uring) return make_uring_loop();
    auto ticket = Allowance::of_rings().take();
    if (!ticket) return make_epoll_loop();
    auto loop = make_uring_loop(std::move(*ticket));
    // Switched off by sysctl, by a container's seccomp filter or not built in: epoll does the same a little slower.
    if (!loop) return make_epoll_loop();
    return loop;
}

Loop& Loop::none() {
    static struct : Loop {
        void watch_readable(int, Handler) override {}
        void watch_writable(int, Handler) override {}
        void unwatch_readable(int) override {}
        void unwatch_writable(int) override {}
        Result<bool> run_once(int64_t) override { return fail("there is no event loop"); }
        const char* kind() const override { return "none"; }
    } loop;
    return loop;
}

Status Loop::watch_children(Handler handler) {
    unwatch_children();
    child_signals_ = signals_of_children();
    if (!child_signals_) return fail_errno("signalfd");
    // Signals of one kind merge: one may stand for many stops, of which the last may just have come. So it is read first.
    watch_readable(child_signals_.get(), [fd = child_signals_.get(), handler = std::move(handler)] {
        forget_signals_of_children(fd);
        handler();
    });
    return {};
}

void Loop::unwatch_children() {
    if (child_signals_) unwatch_readable(child_signals_.get());
    child_signals_.reset();
}

}  // namespace omx
