// The names that a process has made and renamed since its checkpoint. A second run repeats each rename on whatever has
// the name by then, so a name from before the checkpoint that has been renamed away must not be used again. It does no
// I/O.
#pragma once
#include <set>
#include <string>

#include "protocol/cluster/codec.h"

namespace omx {

class NameHistory {
public:
    // A second run creates or empties this file too, before it renames it.
    void note_rewritten(std::string path) {
        if (rewritten_.size() == kMostNames) rewritten_.clear();
        rewritten_.insert(std::move(path));
    }
    // False if there are too many.
    bool note_rename(const std::string& from, const std::string& to) {
        if (rewritten_.erase(from)) return note_rewritten(to), true;
        rewritten_.erase(to);
        vacated_.insert(from);
        return vacated_.size() <= kMostNames;
    }
    [[nodiscard]] bool is_rewritten(const std::string& path) const { return rewritten_.contains(path); }
    [[nodiscard]] bool is_vacated(const std::string& path) const {
        return vacated_.contains(path) || vacated_before_cut_.contains(path);
    }

    // As in UndoLog.
    void cut() { vacated_before_cut_ = std::exchange(vacated_, {}), rewritten_.clear(); }
    void forget_before_cut() { vacated_before_cut_.clear(); }
    void remove_cut() { vacated_.merge(std::exchange(vacated_before_cut_, {})); }
    OMX_FIELDS(rewritten_, vacated_)

private:
    static constexpr size_t kMostNames = 4096;
    std::set<std::string> rewritten_, vacated_, vacated_before_cut_;
};

}  // namespace omx
