// Tells home which names the node has looked up for each guest, because a rollback must not find other answers
// (docs/internals/checkpoints.md#names). It owns the answers that it has reported since each guest's last checkpoint.
#pragma once
#include <functional>
#include <string>
#include <unordered_map>

#include "protocol/metadata/messages.h"

namespace omx {

class LookupNotes {
public:
    using Tell = std::function<void(const cache::FromNode&)>;

    explicit LookupNotes(Tell tell) : tell_(std::move(tell)) {}

    // Sends the note, unless it says what the last one about this name did.
    void report(HomePid, const cache::NoteLookup&);
    void forget(HomePid pid) { was_missing_.erase(pid); }

private:
    Tell tell_;
    std::unordered_map<HomePid, std::unordered_map<std::string, bool>> was_missing_;
};

}  // namespace omx
