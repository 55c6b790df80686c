// Which nodes have last asked for each piece. All of a user's supervisors share it through one file, without a lock:
// it holds only hints, and a wrong one costs a round trip (docs/internals/piece-cache.md#the-directory-of-sources).
#pragma once
#include "protocol/base/unique_fd.h"
#include "protocol/pieces/messages.h"

namespace omx {

class SourceDirectory {
public:
    // For the supervisor whose node is `own`. It creates the file if that is missing.
    static Result<SourceDirectory> open(const std::string& path, const pieces::PieceSource& own);

    // Notes that our node is about to hold the piece. Returns the others that did before, the latest first.
    std::vector<pieces::PieceSource> add_holder(const pieces::PieceId&);

private:
    explicit SourceDirectory(UniqueFd file) : file_(std::move(file)) {}
    [[nodiscard]] std::optional<pieces::PieceSource> source_in(uint8_t row) const;
    Status enter(const pieces::PieceSource&);

    UniqueFd file_;
    uint8_t own_row_ = 0;
};

}  // namespace omx
