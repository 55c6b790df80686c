// Knows when each guest has last used CPU time, so that nobody polls an idle one. One query covers all guests of the
// link, and only one is under way at a time. It calls higher layers only through their callbacks.
#pragma once
#include <functional>
#include <unordered_map>

#include "protocol/transport/link.h"
#include "protocol/wire/activity.h"
#include "supervisor/base/options/components.h"

namespace omx {

class GuestActivity {
public:
    GuestActivity(Link& link, ProcessTable& table) : link_(link), table_(table) {}

    // Asks the node, or joins the query that is under way. There is no call if the node never answers.
    void refresh(std::function<void()> on_answer);
    void on_answer(const ActivityFrame&);
    // Only a query that was sent after `time` counts. The node answers in order, so if this is true, it has also
    // answered whatever was asked at that time. `time` is of monotonic_seconds().
    [[nodiscard]] bool has_run_since(HomePid, double time) const;

private:
    Link& link_;
    ProcessTable& table_;

    double asked_at_ = 0;
    std::vector<std::function<void()>> waiting_;
    std::unordered_map<HomePid, double> last_run_;  // When the last query that found it active was sent.
};

}  // namespace omx
