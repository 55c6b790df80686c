// The effects that a rollback leaves in place, and that the process then makes a second time
// (docs/reference/recovery.md).
#pragma once
#include <set>
#include <string>

#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"

namespace omx {

class Repeats {
public:
    void add_progress() { has_progress_ = true; }
    // The job's terminal, if that is not its stderr.
    void add_terminal(UniqueFd terminal) { terminal_ = std::move(terminal); }
    void add_file(std::string path);
    void merge(Repeats other);

    [[nodiscard]] bool is_empty() const { return !has_progress_ && files_.empty(); }
    [[nodiscard]] bool has_files() const { return !files_.empty(); }
    [[nodiscard]] int terminal() const { return terminal_.get(); }
    // The end of the line about a recovery.
    [[nodiscard]] std::string warning() const;
    OMX_FIELDS(has_progress_, terminal_, files_, common_prefix_)

private:
    void narrow_prefix(const std::string& path);

    bool has_progress_ = false;
    UniqueFd terminal_;
    std::set<std::string> files_;
    std::string common_prefix_;  // Also of the files for which there was no room.
};

}  // namespace omx
