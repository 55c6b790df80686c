// Owns what home has said about new programs until their images run, and answers the queries that follow from it.
#pragma once
#include <unordered_map>

#include "protocol/metadata/messages.h"
#include "remote/process/records/guest.h"

namespace omx {

class ProgramStates {
public:
    ProgramStates(Guests& guests, const MetadataCache& metadata) : guests_(guests), metadata_(metadata) {}

    void on_state(const cache::ProgramState&);
    // The process is about to run a new program, or to go on after a migration.
    void on_start(GuestProcess&, bool is_exec, bool arrives);
    // The result of a call that only asks for the process's ids, if the node knows it.
    static std::optional<int64_t> answer(const GuestThread&, const GuestCall&);

private:
    struct State {
        cache::ProgramState told;
        std::string directory;
        SnapshotTime snapshot;
    };
    static void take_descriptors(GuestProcess&, const State&, bool is_exec);

    Guests& guests_;
    const MetadataCache& metadata_;
    std::unordered_map<HomePid, State> waiting_;
};

}  // namespace omx
