// The descriptors that a guest has got from its node, and that home's kernel has then refused to make. Such a number
// must never come to mean another file, so a placeholder, which cannot be read or written, takes it as soon as one can.
#pragma once
#include <sys/resource.h>

#include <map>
#include <vector>

#include "protocol/wire/codec.h"
#include "supervisor/process/state/told_calls.h"

namespace omx {

class MissingDescriptors {
public:
    using Calls = std::vector<ToldCall>;

    [[nodiscard]] bool has(int number) const { return numbers_.contains(number); }
    [[nodiscard]] bool has_any_below(rlim_t limit) const;
    // Whether the guest may still have a descriptor that does not work.
    [[nodiscard]] bool affects_guest() const { return !numbers_.empty() || has_placeholders_; }

    // These two take a call that was to make a descriptor, and return the calls that must follow it.
    // The number is missing from now on. No descriptor can have a number from `limit` on.
    Calls on_failure(const ToldCall&, rlim_t limit);
    // If a lower number is missing, the kernel has given out that one instead.
    Calls on_result(const ToldCall&, int number);

    [[nodiscard]] Calls placeholders_below(rlim_t limit) const;
    // Any other call that has been made.
    void follow(const SlotOp&);
    void on_exec();
    OMX_FIELDS(numbers_, has_placeholders_)

private:
    struct Entry {
        std::shared_ptr<UniqueFd> pin;  // The file that was meant, if that is known.
        bool closes_on_exec = false;
    };
    static ToldCall placeholder(int number, const Entry&);

    std::map<int, Entry> numbers_;
    bool has_placeholders_ = false;
};

}  // namespace omx
