// What /proc/PID/fdinfo and /proc/locks say about open files. Reading them asks no file server.
#pragma once
#include <string>
#include <vector>

#include "loader/os/proc_fields.h"
#include "protocol/base/types.h"

namespace omx {

struct ListedLock {
    static constexpr int64_t kEndOfFile = INT64_MAX;
    std::string kind;  // POSIX, FLOCK, OFDLCK or LEASE.
    bool is_exclusive = false;
    pid_t owner = 0;
    std::string file;  // As in "fe:00:1234".
    int64_t first = 0, last = kEndOfFile;

    [[nodiscard]] bool is_of_open_file() const { return kind == "FLOCK" || kind == "OFDLCK"; }
};
// For the text of either file. Locks that are only awaited are left out.
std::vector<ListedLock> locks_listed_in(std::string_view text);

// The text is empty if the descriptor is not open.
class DescriptorInfo {
public:
    DescriptorInfo(HomeTid, int number);
    DescriptorInfo(HomePid pid, int number) : DescriptorInfo(HomeTid(pid.value), number) {}
    // For a descriptor of the calling thread.
    explicit DescriptorInfo(int fd);

    [[nodiscard]] const std::string& text() const { return text_; }
    [[nodiscard]] uint64_t number(std::string_view field, int base = 10) const {
        return field_number(text_, field, base).value_or(0);
    }
    // They include O_CLOEXEC.
    [[nodiscard]] int flags() const { return static_cast<int>(number("flags", 8)); }
    // -1 if the descriptor is not open.
    [[nodiscard]] int64_t offset() const;
    [[nodiscard]] std::vector<ListedLock> locks() const { return locks_listed_in(text_); }

private:
    std::string text_;
};

}  // namespace omx
