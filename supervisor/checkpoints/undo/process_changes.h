// The settings of its own process that a guest has changed since a checkpoint, with their former values.
#pragma once
#include <sys/resource.h>

#include <map>
#include <optional>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"

namespace omx {

class ProcessChanges {
public:
    // Before a call of the class `changes_process`. False if the former value cannot be kept.
    bool admit(HomePid, const CallHead&);
    // Before a change to the close-on-exec flag of a descriptor that was open at the checkpoint.
    bool admit_descriptor_flag(HomePid, int number);
    // False if a hard limit has changed, which cannot be taken back.
    [[nodiscard]] bool has_hard_limits_of(HomePid) const;
    // Adds the changes of a later epoch that has been called off.
    void append(ProcessChanges later);

    [[nodiscard]] bool is_empty() const { return !umask_ && !directory_ && limits_.empty() && closes_on_exec_.empty(); }
    [[nodiscard]] Status restore_limits(HomePid) const;
    // Only the deputy can restore these.
    [[nodiscard]] const std::map<int, bool>& closes_on_exec() const { return closes_on_exec_; }
    [[nodiscard]] std::optional<mode_t> umask() const { return umask_; }
    UniqueFd take_directory() { return std::move(directory_); }
    OMX_FIELDS(umask_, directory_, limits_, closes_on_exec_)

private:
    std::optional<mode_t> umask_;
    UniqueFd directory_;  // It has O_PATH.
    std::map<int, rlimit> limits_;
    std::map<int, bool> closes_on_exec_;
};

}  // namespace omx
