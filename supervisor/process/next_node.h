// A process that goes from one node to another, as the supervisor keeps it (relay_migration.cc).
#pragma once
#include <set>
#include <string>
#include <vector>

#include "protocol/transport/link.h"

namespace omx {

// One that may keep pages of it (remote/peers/keeper.h).
struct FormerNode {
    std::string address;                 // as numbers
    SessionToken token;                  // of its session there,
    UniqueFd link;                       // which lives as long as this is open; none: as long as its job
};

struct NextNode {
    NextNode(HomePid who, std::string where, std::unique_ptr<Channel> channel, Loop& loop)
        : pid(who), address(std::move(where)), link(std::move(channel), loop) {}

    HomePid pid;
    std::string address;                 // as numbers
    Link link;
    Hello hello;                         // that node's
    bool greeted = false;
    bool called = false;                 // the process, from where it is
    bool has_it = false;                 // all of the process, which is to part from its job (parts.cc)
    std::vector<Room> rooms;             // for what comes ahead
    std::set<uint64_t> files;            // handles that this node knows
    Bytes arrival;                       // leaves when all has left that must be there before it
    uint64_t bytes = 0;                  // of its memory that have passed here
    // What calls have brought while it was on its way, and where in its memory that belongs.
    struct Brought { GuestAddr at; Bytes data; };
    std::vector<Brought> brought;
    // How its threads stand in its image.
    struct Stands {
        HomeTid tid;
        uint64_t blocked = 0;
        uint16_t interrupted = 0;        // see DeputyThread
        bool calls = false;              // its call goes on here, and is made again there
        bool more_signals = false;       // see ThreadState
        Scheduling scheduling{};         // which may change until then: by that very call
    };
    std::vector<Stands> threads;
};

}  // namespace omx
