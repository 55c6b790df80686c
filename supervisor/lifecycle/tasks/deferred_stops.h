// Holds a process in its stop at an exec or at its exit while the file threads work for it. The rest of the supervisor
// sees only an exec or an exit that takes longer (docs/internals/file-servers.md). It owns the stops that are held.
#pragma once
#include <functional>
#include <map>
#include <memory>

#include "protocol/base/types.h"
#include "supervisor/base/options/components.h"

namespace omx {

class FileLookups;

struct DeferredStopsDeps {
    ProcessTable& table_;
    KeptFiles& kept_;
    FileLookups& lookups_;
    JobPolicy& policy_;
    MpiPrograms& mpi_;
};

class DeferredStops : DeferredStopsDeps {
public:
    DeferredStops(const DeferredStopsDeps& deps, std::function<void(HomeTid, int)> on_stop)
        : DeferredStopsDeps(deps), on_stop_(std::move(on_stop)) {}

    // For each status that the loop's waitpid gives. True if it goes to `on_stop` later, or to a wait for that thread.
    bool defers(HomeTid, int status);

private:
    struct Held {
        uint64_t number = 0;
        unsigned awaited = 0;
        std::shared_ptr<void> for_policy, for_mpi;
    };
    bool read_program(HomePid, uint64_t number);
    [[nodiscard]] bool is_held(HomeTid, uint64_t number) const;
    void on_work_done(HomeTid, uint64_t number);

    std::function<void(HomeTid, int)> on_stop_;
    std::map<HomeTid, Held> held_;
    uint64_t last_number_ = 0;
};

}  // namespace omx
