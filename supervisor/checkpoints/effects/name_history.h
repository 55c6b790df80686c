// The names of the files that a process has created or emptied since its newest checkpoint. A second run makes them
// again, so only these may be renamed twice. It does no I/O.
#pragma once
#include <set>
#include <string>

#include "protocol/wire/codec.h"

namespace omx {

class NameHistory {
public:
    void note_rewritten(std::string path) {
        if (rewritten_.size() == kMostNames) rewritten_.clear();
        rewritten_.insert(std::move(path));
    }
    // False if a second run would find another file there, or none.
    bool note_rename(const std::string& from, const std::string& to) {
        return rewritten_.erase(from) && (note_rewritten(to), true);
    }
    [[nodiscard]] bool is_rewritten(const std::string& path) const { return rewritten_.contains(path); }
    OMX_FIELDS(rewritten_)

private:
    static constexpr size_t kMostNames = 4096;
    std::set<std::string> rewritten_;
};

}  // namespace omx
