// Lets components join the life of a process. Each one that keeps state for a process registers what it does with that
// state, so migration, fork, exec and exit need not know the components. Handlers run in the order of registration.
#pragma once
#include <functional>
#include <vector>

#include "protocol/base/result.h"
#include "protocol/migration/migration_state.h"

namespace omx {

// Where a process goes on, and why.
enum class Resumption : uint8_t {
    started_on_node,  // A new program starts there.
    left_home,        // An outgoing migration is committed.
    stayed_home,      // An outgoing migration is aborted.
    came_home,        // An incoming migration is committed.
    runs_at_home,     // The last thread has returned to the program's code.
    moved_on,         // A relay is committed.
    stayed_on_node,   // A migration from a node is aborted.
};

enum class ProgramEnd : uint8_t { exec, exit };

class Parcel;

template <class Process>
class MigrationHandlers {
public:
    struct Handlers {
        // The process is about to be dumped. An error aborts the migration. It may be called more than once.
        std::function<Status(Process&, const MigrationState&)> quiesce;
        std::function<void(Process&, Resumption)> resume;
        // The process passes to another supervisor, where `load` takes what `save` has put. It may stay after all, so
        // `save` changes nothing. Only a remote process's parcel can hold files.
        std::function<void(Process&, Parcel&)> save, load;
        std::function<void(Process& parent, Process& child)> inherit;
        std::function<void(Process&, ProgramEnd)> forget;
    };

    void add(Handlers handlers) { entries_.push_back(std::move(handlers)); }

    // Stops at the first error.
    Status quiesce(Process& process, const MigrationState& state) const {
        for (const auto& entry : entries_)
            if (entry.quiesce) OMX_TRY(entry.quiesce(process, state));
        return {};
    }
    void resume(Process& process, Resumption how) const { run(&Handlers::resume, process, how); }
    void inherit(Process& parent, Process& child) const { run(&Handlers::inherit, parent, child); }
    void forget(Process& process, ProgramEnd end) const { run(&Handlers::forget, process, end); }
    void save(Process& process, Parcel& parcel) const { run(&Handlers::save, process, parcel); }
    void load(Process& process, Parcel& parcel) const { run(&Handlers::load, process, parcel); }

private:
    template <class Handler, class... Arguments>
    void run(Handler Handlers::* which, Arguments&... arguments) const {
        for (const auto& entry : entries_)
            if (const auto& handler = entry.*which) handler(arguments...);
    }

    std::vector<Handlers> entries_;
};

// Has each component register its handlers, in this order.
template <class Registry, class... Components>
void enlist(Registry& registry, Components&... components) {
    (components.join(registry), ...);
}

}  // namespace omx
