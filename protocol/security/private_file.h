// A text file that only its owner may read: a line "omxsup KIND VERSION", and then one record on each line.
#pragma once
#include <unistd.h>

#include <filesystem>
#include <functional>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

class PrivateFile {
public:
    static constexpr size_t kMaxBytes = 4 << 20;
    using Lines = std::vector<std::string>;

    // The file's name is its kind. Only root can name another owner, with whose rights it then uses the file.
    explicit PrivateFile(std::filesystem::path path, uid_t owner = geteuid()) : path_(std::move(path)), owner_(owner) {}

    [[nodiscard]] const std::filesystem::path& path() const { return path_; }
    [[nodiscard]] bool exists() const;
    // A missing file has no records.
    [[nodiscard]] Result<Lines> read() const;
    // Replaces the file at once and under a lock. If `change` fails or changes nothing, nothing is written.
    Status update(const std::function<Status(Lines&)>& change) const;
    [[nodiscard]] std::unexpected<Error> damaged(size_t record) const;

    static Result<Lines> parse(std::string_view text, std::string_view kind);

private:
    Status replace(const Lines&) const;

    std::filesystem::path path_;
    uid_t owner_;
};

}  // namespace omx
