// The table in shared memory in which each supervisor of a job shows its node and its load. A new program is placed by
// reading it, so it waits for no other process.
#pragma once
#include <atomic>
#include <memory>
#include <span>

#include "protocol/base/result.h"
#include "supervisor/base/options/group_setup.h"
#include "supervisor/links/group/recent_exits.h"

namespace omx {

// A text that one process writes while others read it. A reader may get a mixture, which matches no node.
class SharedText {
public:
    void set(std::string_view);
    [[nodiscard]] std::string get() const;

private:
    std::array<char, 256> bytes_;
};

struct SupervisorRow {
    enum class State : uint8_t { free, starting, open, closed };
    std::atomic<State> state;
    std::atomic<pid_t> pid;
    std::atomic<uint32_t> processes;
    std::atomic<uint32_t> arriving;  // Handovers that are on their way to it.
    std::atomic<uint32_t> cpus, guests;
    std::atomic<float> load;    // Of its processes on its node.
    std::atomic<float> others;  // The rest of that node's load. Only listed nodes tell it.
    std::atomic<float> busy;    // As in LinkLoad.
    std::atomic<bool> is_listed, has_remote_memory, allows_richer_cpus;
    std::atomic<bool> is_end_known;    // It ends in order, or its death has been reported.
    std::atomic<double> paused_until;  // Its node has refused a program, and gets none until then.
    SharedText name, address, numeric_address;
    SharedText family_stores;  // See FamilyStores.
    RecentExits exits;         // Only of a job that saves itself.

    [[nodiscard]] bool is_running() const { return state == State::open || state == State::closed; }
    [[nodiscard]] bool leads_to(std::string_view node) const {
        return address.get() == node || numeric_address.get() == node;
    }
    [[nodiscard]] float expected_load() const { return load + static_cast<float>(arriving); }
};

class SupervisorTable {
public:
    static constexpr SupervisorId kMaxRows = 2048;

    // A new table has the leader's row.
    static Result<SupervisorTable> create();
    static Result<SupervisorTable> open(UniqueFd);

    // Returns a row in the state `starting`. A row is reused as late as possible, since messages name it.
    Result<SupervisorId> reserve();
    void release(SupervisorId);
    // Returns the largest number that any supervisor has given so far.
    uint32_t raise_most_cpus(uint32_t);
    // All that have ever been reserved.
    [[nodiscard]] std::span<SupervisorRow> rows() const;
    [[nodiscard]] int fd() const { return file_.get(); }

private:
    struct Shared;
    struct Unmap {
        void operator()(Shared*) const;
    };
    SupervisorTable(UniqueFd file, Shared* shared) : file_(std::move(file)), shared_(shared) {}

    UniqueFd file_;
    std::unique_ptr<Shared, Unmap> shared_;
};

}  // namespace omx
