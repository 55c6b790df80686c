// Owns the directory entries, attributes and delegated opens that home has sent, and answers guests' lookups from them.
// It calls higher layers only through its hooks.
#pragma once
#include <functional>
#include <map>
#include <optional>

#include "protocol/metadata/name_tree.h"
#include "remote/fs/name_board.h"
#include "remote/process/guest.h"

namespace omx {

class Delegations;
class GuestRegistry;
class OneWayCalls;

class MetadataCache {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;
    struct Hooks {
        std::function<void(Thread&)> heat_site;
        std::function<void(Thread&, const GuestCall&, const Reply&)> note_ahead;
        std::function<bool(Process&)> tell_island;
    };

    MetadataCache(Guests& guests, Contents& contents, OneWayCalls& one_way, Delegations& delegations, Hooks hooks)
        : guests_(guests),
          contents_(contents),
          one_way_(one_way),
          delegations_(delegations),
          hooks_(std::move(hooks)) {}

    void join(GuestRegistry&);
    void note_known_file(const FileAhead&, View body);
    bool opens_known_file(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void on_names(const NamesFrame&);
    std::optional<int64_t> known_by_name(Thread&, uint32_t nr, const CallArgs&);
    bool looked_up_here(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void names_change_for(Process&);
    void count_looks(Process&);
    // From now on guests' islands find cached names in this shared page.
    void show_names_on(omx_news* page) { board_ = NameBoard(page); }

private:
    void forget_known_files(const ToldDirectory&);
    void let_look(Thread&);

    Guests& guests_;
    Contents& contents_;
    OneWayCalls& one_way_;
    Delegations& delegations_;
    Hooks hooks_;

    NameTree names_;
    NameBoard board_;
    std::map<std::string, Bytes> known_files_;  // Home's reply to an open, by path.
    size_t known_bytes_ = 0;
    std::string found_file_;  // The path that the last lookup resolved to.
};

}  // namespace omx
