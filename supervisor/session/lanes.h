// Lanes at home: connections beside the link, each for the calls of one process, opened because the node asked
// (docs/protocol.md). What comes over one goes the way of all calls; here is only how they begin, are found, and end.
//
// A lane may end while a call from it is under way, or its answer. So it is remembered, with its last answer, until the
// guest is known not to wait for that: the node may ask what became of the call (docs/rejoin.md).
#pragma once
#include <map>
#include <memory>

#include "protocol/transport/link.h"
#include "protocol/base/types.h"

namespace omx {

class MigrationRegistry;

struct Lane {
    Lane(const LaneAsk& ask, UniqueFd socket, Loop& loop)
        : process(ask.pid), nodes_number(ask.lane), link(plain_channel(std::move(socket)), loop) {}
    HomePid process;
    uint64_t nodes_number;
    Link link;
    uint64_t last_call = 0;          // that has come over it
    bool ended = false;
    bool answers_over_link = false;  // the node waits there for that call's
};

class Lanes {
public:
    static constexpr size_t kMost = 256;
    using Handler = std::function<void(uint64_t lane)>;
    // `door` leads into an embedded node; without one a lane is a further connection to the peer of `link`, which knows
    // `token`.
    Lanes(Loop&, const Link& link, UniqueFd door, const SessionToken& token, Handler on_readable);
    ~Lanes() { drop_all(); }

    void join(MigrationRegistry&);
    // Nothing happens if it can't be done.
    void open(const LaneAsk&);
    // Held by whoever works with it: it may be dropped meanwhile. Null: there is none of this number. It may have ended.
    std::shared_ptr<Lane> find(uint64_t number) const;
    // As the node calls it.
    std::shared_ptr<Lane> find(const LaneAsk&) const;
    // Nothing comes over it any more, nor goes.
    void end(Lane&);
    void end_all();
    void drop_of(HomePid);
    // Its process has made a call over the link: it waits for none of those that have ended.
    void drop_ended_of(HomePid);
    void drop_all();
    // The link goes to another node now.
    void begin_anew(const SessionToken&);
    uint64_t opened() const { return last_; }
    bool empty() const { return lanes_.empty(); }
    // Of all that are and were.
    LinkCounters counters() const;

private:
    using Place = std::map<uint64_t, std::shared_ptr<Lane>>::iterator;
    Result<UniqueFd> connect(UniqueFd& nodes_end);
    Place drop(Place);

    Loop& loop_;
    const Link& link_;
    UniqueFd door_;
    SessionToken token_;
    Handler on_readable_;
    uint64_t last_ = 0;         // numbers of our own: the node's may come twice
    std::map<uint64_t, std::shared_ptr<Lane>> lanes_;
    size_t ended_ = 0;          // of these
    LinkCounters former_;
};

}  // namespace omx
