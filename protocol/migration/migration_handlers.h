// Lets components join the life of a process. Each one that keeps state for a process registers what it does with that
// state, so migration, fork, exec and exit need not know the components. Handlers run in the order of registration.
#pragma once
#include <any>
#include <functional>
#include <set>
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

// A process passes from one supervisor to another, which is a fork of the first.
struct HandOver {
    const std::any& owner;
    const std::set<uint64_t>& files;  // The handles that the process's next node knows.

    // The same component of the former supervisor.
    template <class Component>
    [[nodiscard]] Component& former() const {
        return *std::any_cast<Component*>(owner);
    }
};

template <class Process>
class MigrationHandlers {
public:
    struct Handlers {
        // The process is about to be dumped. An error aborts the migration. It may be called more than once.
        std::function<Status(Process&, const MigrationState&)> quiesce;
        std::function<void(Process&, Resumption)> resume;
        std::function<void(Process&, const HandOver&)> hand_over;
        std::function<void(Process& parent, Process& child)> inherit;
        std::function<void(Process&, ProgramEnd)> forget;
    };

    template <class Component>
    void add(Component* owner, Handlers handlers) {
        entries_.push_back({owner, std::move(handlers)});
    }

    // Stops at the first error.
    Status quiesce(Process& process, const MigrationState& state) const {
        for (const auto& entry : entries_)
            if (entry.handlers.quiesce) OMX_TRY(entry.handlers.quiesce(process, state));
        return {};
    }
    void resume(Process& process, Resumption how) const { run(&Handlers::resume, process, how); }
    void inherit(Process& parent, Process& child) const { run(&Handlers::inherit, parent, child); }
    void forget(Process& process, ProgramEnd end) const { run(&Handlers::forget, process, end); }
    // `former` must have the same components in the same order.
    void take_over(Process& process, const MigrationHandlers& former, const std::set<uint64_t>& files) const {
        for (size_t i = 0; i < entries_.size(); i++)
            if (const auto& handler = entries_[i].handlers.hand_over)
                handler(process, {former.entries_.at(i).owner, files});
    }

private:
    struct Entry {
        std::any owner;
        Handlers handlers;
    };

    template <class Handler, class... Arguments>
    void run(Handler Handlers::* which, Arguments&... arguments) const {
        for (const auto& entry : entries_)
            if (const auto& handler = entry.handlers.*which) handler(arguments...);
    }

    std::vector<Entry> entries_;
};

// Has each component register its handlers, in this order.
template <class Registry, class... Components>
void enlist(Registry& registry, Components&... components) {
    (components.join(registry), ...);
}

}  // namespace omx
