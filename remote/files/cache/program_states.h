// Owns what home has said about new programs until their images run, and answers the queries that follow from it.
#pragma once
#include <unordered_map>

#include "protocol/metadata/messages.h"
#include "remote/process/records/guest.h"

namespace omx {

class MetadataCache;

class ProgramStates {
public:
    ProgramStates(Guests& guests, const MetadataCache& metadata) : guests_(guests), metadata_(metadata) {}

    void on_state(const cache::ProgramState&);
    // The process is about to run a new program, or to go on after a migration.
    void on_start(GuestProcess&, const Image&, bool is_exec, bool arrives);
    // The result of a call that only asks for the process's ids or memory limits, if the node knows it.
    std::optional<int64_t> answer(GuestThread&, const GuestCall&);
    // Takes the snapshot that comes with the reply to a memory query. False if it is damaged.
    static bool on_reply(GuestProcess&, const GuestCall&, View attachment);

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
