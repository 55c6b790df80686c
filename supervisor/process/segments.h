// System V shared memory that guests have attached. Their deputies have it, too: so who may, and how many there are, the
// kernel says. A supervisor that attached it would be counted itself; it reads and writes the memory through a deputy.
#pragma once
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "protocol/base/bytes.h"
#include "protocol/base/types.h"

namespace omx {

class Segments {
public:
    struct Place {
        HomePid pid;
        int id = 0;                              // the kernel's number of the segment
        uint64_t at = 0;                         // in the deputy
        bool writable = false;
        uint64_t bytes = 0;
    };

    // Where the next one of this process goes.
    uint64_t room_for(HomePid, uint64_t bytes) const;
    void attached(Place);
    // One of its places of this segment is one no longer.
    std::optional<Place> detached(HomePid, int id, bool writable);
    void inherit(HomePid parent, HomePid child);
    // All that it has; from here on they are its own affair.
    std::vector<Place> take(HomePid);

    // Who is no deputy, or no longer, has attached it, too.
    bool others_have(int id) const;
    // The last attach or detach was not a deputy's.
    bool others_had(int id) const;
    // False: no deputy has it any more.
    bool read(int id, std::span<std::byte> all, uint64_t offset = 0) const;
    bool write(int id, uint64_t offset, View) const;

private:
    std::vector<Place> places_;
    std::set<HomePid> attachers_;
};

}  // namespace omx
