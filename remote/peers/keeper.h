// Pages that a node keeps of guests that have left (loader/pages/kept_pages.h). Who comes back from another node comes to a new session, which
// asks the daemon for a connection to the former one; that outlives its job for this, as long as it has some.
#pragma once
#include "loader/pages/kept_pages.h"
#include "loader/pages/room_filler.h"
#include "remote/peers/neighbours.h"
#include <list>

namespace omx {

class Keeper {
public:
    explicit Keeper(Loop& loop) : pages(loop), loop_(loop) {}
    // What there is of this process goes over the connection, which is closed then.
    void hand_over(HomePid, UniqueFd socket);
    // In every turn of the loop. True: there is more to send at once.
    bool send_some();
    bool is_idle() const { return pages.empty() && handovers_.empty(); }
    PageKeeper pages;

private:
    struct Handover {
        HomePid pid;
        KeptPages pages;
        std::unique_ptr<Neighbour> to;
    };
    Loop& loop_;
    std::list<Handover> handovers_;
};

// What is left of a session whose job has moved on.
struct Estate {
    PageKeeper::All pages;
    UniqueFd link, side_door;
};
// Until no pages are left, home closes the link, or the node is to end.
void linger(Estate);

// The other end of a handover. Tells the side that the process comes from to have patience, for some seconds without news.
class FormerSession {
public:
    FormerSession(HomePid, RoomFiller&, Loop&);
    void connect(UniqueFd socket);                 // invalid: there is no such session
    bool is_over() const { return over_; }

private:
    void hear();
    void look();
    void end() { over_ = true, from_.reset(); }

    HomePid pid_;
    RoomFiller& filler_;
    Loop& loop_;
    std::unique_ptr<Neighbour> from_;
    Alarm look_{loop_, [this] { look(); }};
    unsigned silent_looks_ = 0;
    bool over_ = false;
};

}  // namespace omx
