// Owns the directory entries and attributes that home has sent, and answers guests' lookups from them.
// It calls higher layers only through its callback.
#pragma once
#include <functional>
#include <optional>

#include "protocol/metadata/messages.h"
#include "protocol/metadata/name_tree.h"
#include "remote/files/cache/lookup_notes.h"
#include "remote/files/cache/name_board.h"
#include "remote/process/records/guest.h"

namespace omx {

class MetadataCache : GuestNames {
public:
    struct Lookup {
        std::optional<int64_t> result;  // What the call ends with, if that follows from names alone.
        PinId pin = 0;                  // Otherwise the pinned file that its path leads to, if any.
    };

    // `before_names` is called before home's news is applied, with whether directories have moved.
    MetadataCache(Guests& guests, CachedFiles& files, std::function<void(bool)> before_names, LookupNotes::Tell tell)
        : guests_(guests), files_(files), before_names_(std::move(before_names)), notes_(std::move(tell)) {}

    void join(GuestRegistry&);
    void on_names(const NamesFrame&);
    void on_location(const cache::Location&);
    Lookup look_up(Thread&, uint32_t nr, const CallArgs&);
    // How often directories have moved at home. A path that was learnt at another count is void.
    [[nodiscard]] uint64_t moves() const { return moves_; }
    // Where guests' islands find cached names.
    NameBoard& board() { return board_; }

private:
    std::string_view start_of(Process&, const NameQuestion&) const;
    void publish(Thread&, const NameQuestion&, const std::string& path, const NameTree::Found&, uint16_t error);
    void forget_lookups(const Process&);

    Guests& guests_;
    CachedFiles& files_;
    std::function<void(bool)> before_names_;

    LookupNotes notes_;
    NameTree names_;
    NameBoard board_;
    uint64_t moves_ = 0;
};

}  // namespace omx
