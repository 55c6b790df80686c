// Brings guests that another supervisor's RelaySource sends to this supervisor's node, and takes their deputies. It
// owns the arrivals under way, and those that have failed until the node has dropped them.
#pragma once
#include <list>

#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/migration/between_nodes/relay_channel.h"
#include "supervisor/migration/between_nodes/relayed_image.h"

namespace omx {

struct RelayTargetDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    KeptFiles& kept_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    NodeSession& session_;
    OldCopies& old_copies_;
    FileServer& file_server_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Termination& termination_;
    DeputyHandovers& handovers_;
};

class RelayTarget : RelayTargetDeps {
public:
    struct Hooks {
        std::function<bool()> takes_guests;
    };

    RelayTarget(const RelayTargetDeps& deps, Hooks hooks) : RelayTargetDeps(deps), hooks_(std::move(hooks)) {}

    void on_connection(HomePid, PeerConnection);
    // For each frame of the node. True if it is about an arrival.
    bool intercepts(const Frame&);
    // The process comes by way of home, so its relay has been aborted, even if the channel has not shown that yet.
    void forget(HomePid);
    // In each turn of the loop.
    void tend();
    [[nodiscard]] bool is_busy() const { return !arrivals_.empty() || !waiting_.empty(); }

private:
    struct Arrival {
        enum class Stage : uint8_t { preparing, restoring, restored };
        HomePid pid;
        std::unique_ptr<RelayChannel> channel;  // Null when it has failed.
        Stage stage = Stage::preparing;
        unsigned answers_due = 0;  // `expected` frames.
        bool end_will_be_reported = false, end_was_reported = false;
        uint64_t probe = 0;  // The open query whether the node still has it.
        double next_probe = 0;
    };
    void begin(HomePid, PeerConnection);
    bool hear_source(Arrival&);
    Status on_source_frame(Arrival&, const Frame&);
    Result<FileKey> register_file(HomePid, const RelayedFile&);
    Status pass_expect(Arrival&, View body, const std::vector<RelayedFile>&);
    Status pass_image(Arrival&, View body, const std::vector<RelayedFile>&);
    Status on_node_frame(Arrival&, const Frame&);
    bool commit(Arrival&);
    void start_guest(DeputyProcess&, const RelayedState&);
    void give_up(Arrival&, const std::string& why);
    void probe(Arrival&);
    bool on_probe_answer(const Frame&);

    Hooks hooks_;
    std::map<HomePid, Arrival> arrivals_;
    std::list<std::pair<HomePid, PeerConnection>> waiting_;  // The node still has an old copy of these.
    Alarm probe_timer_{loop_, [] {}};                        // It only wakes the loop.
};

}  // namespace omx
