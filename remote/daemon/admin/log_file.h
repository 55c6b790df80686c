// A node's log on disk. Each line gets a time stamp, and the log is bounded: a full file replaces PATH.1.
#pragma once
#include <ctime>
#include <filesystem>
#include <string>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

constexpr const char* kSystemLogDirectory = "/var/log/omxsup";

// Of this machine's system service, or else of this user's node on this machine.
std::filesystem::path node_log_path(bool is_system);

class LogFile {
public:
    static constexpr size_t kMaxBytes = 1 << 20, kMaxLineBytes = 4096;

    explicit LogFile(std::filesystem::path path) : path_(std::move(path)) {}

    Status open();
    // Keeps an incomplete line for the next call. A line that cannot be written is dropped.
    void append(std::string_view text, std::time_t now);

private:
    std::filesystem::path path_;
    UniqueFd file_;
    std::string pending_;
};

// While it exists, a process copies this one's stderr to a LogFile. Workers can reach no file, but inherit the pipe.
class LogWriter {
public:
    LogWriter() = default;
    LogWriter(const LogWriter&) = delete;
    LogWriter& operator=(const LogWriter&) = delete;
    // Waits until all is written.
    ~LogWriter();

    // The lines also go where they went before.
    Status start(const std::filesystem::path&);

private:
    pid_t writer_ = 0;
    UniqueFd tie_;  // The writer ends when this is shut down.
};

}  // namespace omx
