// Gets the stat, statm or status file of any process of the job, from its node or through its supervisor. It owns the
// queries that are under way. It calls higher layers only through their callbacks.
#pragma once
#include <map>

#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/links/group/supervisor_group.h"

namespace omx {

struct ProcQueriesDeps {
    Loop& loop_;
    Link& link_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    NodeSession& session_;
    HomeProcfs& procfs_;
};

class ProcQueries : ProcQueriesDeps {
public:
    // Empty: home's own file has to do, since the process has ended or its node does not answer.
    using OnText = std::function<void(std::optional<std::string>)>;

    explicit ProcQueries(const ProcQueriesDeps& deps)
        : ProcQueriesDeps(deps), next_look_(loop_, [this] { end_overdue(); }) {}

    // Returns false if home's own file is right. Otherwise `on_text` is called, perhaps at once.
    bool ask(const ProcPath&, bool is_self, OnText);
    // A guest's CPU time at home and on nodes. There is no call if its node does not answer.
    void ask_cpu_time(HomePid, std::function<void(double seconds)>);
    // Returns false if that query to the node was not one of these.
    bool on_told(uint64_t query, const ProcTold&);
    void on_query(SupervisorId from, const ProcQuery&);
    void on_answer(const ProcAnswer&);

private:
    struct Query {
        ProcPath path;
        OnText on_text;
        double deadline = 0;
    };
    uint64_t remember(const ProcPath&, OnText);
    std::optional<std::string> compose(const ProcPath&, std::optional<std::string_view> node, bool is_self);
    void end_overdue();

    std::map<uint64_t, Query> queries_;
    Alarm next_look_;
};

}  // namespace omx
