// Answers home's queries about a guest's files in /proc. It owns no state. It calls higher layers only through its
// hooks.
#pragma once
#include <functional>

#include "remote/process/records/guest.h"

namespace omx {

class NodeProcfs : GuestNames {
public:
    struct Hooks {
        std::function<const FileKey*(FileId)> file_of;
    };

    NodeProcfs(Link& link, Guests& guests, HomeSession& session, Hooks hooks)
        : link_(link), guests_(guests), session_(session), hooks_(std::move(hooks)) {}

    void on_proc_ask(uint64_t id, const ProcAsk&);

private:
    bool waits_for_content(uint64_t id, const ProcAsk&, Process&);
    Result<std::string> proc_text(Process&, const ProcAsk&, ProcFile);
    NodeView view_of(Process&, HomeTid task);

    Link& link_;
    Guests& guests_;
    HomeSession& session_;
    Hooks hooks_;
};

}  // namespace omx
