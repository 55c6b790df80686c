// Owns the directory entries and attributes that home has sent, and answers guests' lookups from them.
// It calls higher layers only through its hooks.
#pragma once
#include <functional>
#include <optional>

#include "protocol/metadata/messages.h"
#include "protocol/metadata/name_tree.h"
#include "remote/fs/name_board.h"
#include "remote/process/guest.h"

namespace omx {

class CachedFiles;
class GuestRegistry;
class OneWayCalls;

class MetadataCache {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;
    struct Hooks {
        std::function<void(Thread&)> heat_site;
        std::function<bool(Process&)> tell_island;
    };
    struct Lookup {
        std::optional<int64_t> result;  // What the call ends with, if that follows from names alone.
        PinId pin = 0;                  // Otherwise the pinned file that its path leads to, if any.
    };

    MetadataCache(Guests& guests, OneWayCalls& one_way, CachedFiles& files, Hooks hooks)
        : guests_(guests), one_way_(one_way), files_(files), hooks_(std::move(hooks)) {}

    void join(GuestRegistry&);
    void on_names(const NamesFrame&);
    void on_location(const cache::Location&);
    Lookup look_up(Thread&, uint32_t nr, const CallArgs&);
    // A lookup of the thread has been answered.
    void let_island_look(Thread&);
    void names_change_for(Process&);
    void count_looks(Process&);
    // How often directories have moved at home. A path that was learnt at another count is void.
    [[nodiscard]] uint64_t moves() const { return moves_; }
    // From now on guests' islands find cached names in this shared page.
    void show_names_on(omx_news* page) { board_ = NameBoard(page); }

private:
    std::string_view start_of(Process&, const NameQuestion&) const;

    Guests& guests_;
    OneWayCalls& one_way_;
    CachedFiles& files_;
    Hooks hooks_;

    NameTree names_;
    NameBoard board_;
    uint64_t moves_ = 0;
};

}  // namespace omx
