#include "remote/peers/keeper.h"
#include "protocol/transport/pass_socket.h"
#include <sys/prctl.h>

namespace omx {

// Whatever the other end says, it says that it has ended.
void Keeper::hand_over(HomePid pid, UniqueFd socket) {
    auto& handover = handovers_.emplace_back(pid, pages.take(pid));
    handover.to = std::make_unique<Neighbour>(std::move(socket), kPatienceSeconds, loop_, [&handover] { handover.to.reset(); });
}

bool Keeper::send_some() {
    bool more = false;
    handovers_.remove_if([&](Handover& h) {
        if (!h.to) return true;
        auto& link = h.to->link;
        if (link.queued_bytes() > 0) return false;                 // it says when it takes more
        if (h.pages.empty()) return true;
        auto [address, bytes] = h.pages.take();
        link.send(FrameType::pages_ahead, 0, PagesFrame{.pid = h.pid, .address = address, .last = false, .data = bytes});
        more |= link.queued_bytes() == 0;
        return false;
    });
    return more;
}

void linger(Estate estate) {
    auto loop = estate.pages.empty() || !estate.link ? fail("nothing is kept") : Loop::make(LoopKind::epoll);
    if (!loop) return;
    prctl(PR_SET_NAME, "omxsup-keeper");
    Keeper keeper(**loop);
    keeper.pages.adopt(std::move(estate.pages));
    bool ends = false;
    (*loop)->watch_readable(estate.link.get(), [&] { ends = true; });
    (*loop)->watch_readable(estate.side_door.get(), [&] {
        auto taken = take_socket(estate.side_door.get());
        ends |= taken.gone || taken.as == Joins::no_more;
        if (taken.as == Joins::kept_out && taken.socket) keeper.hand_over(HomePid(static_cast<pid_t>(taken.number)), std::move(taken.socket));
    });
    for (bool more = false; !ends && !keeper.is_idle() && (*loop)->run_once(more ? 0 : -1);) more = keeper.send_some();
}

FormerSession::FormerSession(HomePid pid, RoomFiller& filler, Loop& loop) : pid_(pid), filler_(filler), loop_(loop) { look(); }

void FormerSession::connect(UniqueFd socket) {
    if (!socket || over_) return end();
    from_ = std::make_unique<Neighbour>(std::move(socket), kPatienceSeconds, loop_, [this] { hear(); });
}

void FormerSession::hear() {
    silent_looks_ = 0;
    do {
        auto frame = from_->link.receive();
        if (frame && !*frame) return;
        auto pages = frame ? PagesFrame::decode((*frame)->body) : std::unexpected(frame.error());
        if (!pages) return end();
        filler_.put(HomeTid(pid_.value), {pages->address, pages->data});
    } while (from_->link.has_buffered_frame());
}

void FormerSession::look() {
    constexpr std::chrono::milliseconds kAgain{500};
    constexpr unsigned kMostSilent = 10;
    if (silent_looks_++ > kMostSilent || !look_.ring_in(kAgain)) return end();
    filler_.say_so();
}

}  // namespace omx
