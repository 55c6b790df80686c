// The changed pages of served files, for a process that comes home. To write one, the kernel first reads it from its
// server. So they wait here until the deputy has made private copies (docs/internals/file-servers.md).
#pragma once
#include <deque>
#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "loader/image/image.h"
#include "supervisor/process/parasite/slots.h"

namespace omx {

class ServedPages {
public:
    using Write = std::function<bool(uint64_t address, View)>;

    // Whether the servers of these files still have to answer; `go_on` runs when they have. The deputy closes each file
    // after mapping it, and not even SIGKILL ends a close, so it must not begin at a server that hangs already.
    bool awaits_servers(std::span<const int> files, std::function<void()> go_on);
    void add_region(const Region&);
    [[nodiscard]] bool touches(uint64_t address, size_t bytes) const;
    // Keeps what lies in a served region, and gives the rest to `write`.
    bool fill(uint64_t address, View, const Write& write);
    // Writes the pages for which the last operations were, and returns the next. None: all are written.
    Result<std::vector<SlotOp>> next_operations(const Write& write);
    [[nodiscard]] bool is_empty() const { return runs_.empty(); }
    [[nodiscard]] bool awaits_copies() const { return touched_ > 0; }
    // Copies the pages to which the reply of a thread's last call will be written. None from the second time on.
    std::vector<SlotOp> operations_for_reply(HomeTid, View reply, uint32_t nr);

private:
    struct Run {
        uint64_t address;
        Bytes data;
    };
    [[nodiscard]] std::vector<Region>::const_iterator first_behind(uint64_t address) const;

    std::vector<Region> regions_;
    std::deque<Run> runs_;
    std::shared_ptr<bool> has_answers_;
    std::set<HomeTid> have_replies_;
    size_t touched_ = 0;  // So many of the first runs.
};

}  // namespace omx
