// A deputy keeps the pages that its process shares with relatives at home, so that they are still shared after a return
// or a recovery (docs/internals/families.md). This owns the record of each deputy's staging area, and gives the pages
// up when they begin to cost memory. It calls no higher layer.
#pragma once
#include <unordered_map>

#include "loader/pages/staging.h"
#include "protocol/event/alarm.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class InheritedPages : DeputyNames {
public:
    InheritedPages(Loop& loop, ProcessTable& table) : table_(table), next_look_(loop, [this] { look(); }) {}
    void join(MigrationRegistry&);

    // Returns what the deputy has to do before it unmaps the program's memory.
    std::vector<SlotOp> keep(HomePid, const Image&, const Family&);
    [[nodiscard]] uint64_t bytes_of(HomePid) const;
    // Whether the deputy has kept pages that count against RLIMIT_AS or RLIMIT_DATA.
    [[nodiscard]] bool are_under_limit(HomePid) const;
    // Returns what the deputy has to do before it gets a limit of addresses. No migration may be under way.
    std::vector<SlotOp> give_up(Process&);
    // The rooms of a pre-copy that need not be mapped.
    [[nodiscard]] Staging staging_for(HomePid, std::span<const Room>) const;
    // Without a pre-copy, regions get whatever pages the deputy has at their addresses, as far as `wanted` goes.
    Result<Unstaging> restore(HomePid, std::span<const Region>, const Ranges& wanted);
    // Where that has put pages whose contents may be outdated.
    [[nodiscard]] Staging restored(HomePid) const;
    // As Homecoming::fill, but it leaves equal pages alone.
    bool fill(Process&, uint64_t address, View) const;

private:
    struct Record {
        Staging staging;
        uint64_t bytes = 0;
        Ranges restored;
        OMX_FIELDS(staging, bytes)
    };
    void add(HomePid, Record);
    [[nodiscard]] Staging mapped(HomePid) const;
    void look();

    ProcessTable& table_;
    std::unordered_map<HomePid, Record> records_;
    Alarm next_look_;
};

std::vector<SlotOp> slot_ops(const std::vector<MemoryCall>&);

}  // namespace omx
