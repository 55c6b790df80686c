// Which descriptor a guest's next open will give, as far as that follows from its opens and closes: an open gives the lowest number that is
// free (open(2)), so all below it are in use. For a process that has its table alone, and one call at a time.
#pragma once
#include <algorithm>
#include <optional>
#include <set>
#include <utility>

namespace omx {

class FreeNumbers {
public:
    // Home is asked to open or close. Until its answer has been seen nothing is sure; if that never is, the next question forgets all.
    void ask() {
        if (asked_) *this = {};
        asked_ = true;
    }
    // False: another thread has changed the table meanwhile.
    bool answered() { return std::exchange(asked_, false); }
    void opened(int number) {
        free_.erase(free_.begin(), free_.upper_bound(number));
        known_below_ = std::max(known_below_, number + 1);
    }
    // Also if that has failed: the number is free all the same (close(2)).
    void closed(int number) {
        if (asked_) *this = {};
        if (number >= 0 && number < known_below_) free_.insert(number);
    }
    std::optional<int> lowest() const { return asked_ || free_.empty() ? std::nullopt : std::optional(*free_.begin()); }

private:
    int known_below_ = 0;            // each of these is in use, or in `free_`
    std::set<int> free_;
    bool asked_ = false;
};

}  // namespace omx
