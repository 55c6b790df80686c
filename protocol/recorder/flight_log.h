// Writes a flight recorder's events to a text file. Saving uses no heap, so a crash handler may do it.
#pragma once
#include <array>
#include <string>
#include <string_view>

#include "protocol/base/unique_fd.h"
#include "protocol/recorder/flight_recorder.h"

namespace omx {

// Such as "call.post:write" or "incoming:mapping".
class FlightLabel {
public:
    explicit FlightLabel(const FlightEntry&);
    [[nodiscard]] std::string_view text() const { return {text_.data(), size_}; }

private:
    std::array<char, 64> text_{};
    size_t size_ = 0;
};

void write_flight_record(int fd, const FlightRecorder&, std::string_view role);

class FlightLog {
public:
    // The directory is $OMXSUP_EVENT_DIR, $TMPDIR or /tmp. `role` must outlive the log.
    explicit FlightLog(std::string_view role);

    // For a process that is about to lose its view of the file system.
    void open_directory();
    // True if the user wants a file after a normal end too.
    [[nodiscard]] bool is_requested() const { return is_requested_; }
    // Saves this process's recorder, and names the file on descriptor `messages` unless that is -1. If no file can be
    // created, the events themselves go there.
    void save(int messages) const;

private:
    std::string_view role_;
    std::string path_;
    UniqueFd directory_;
    bool is_requested_ = false;
};

// From now on this process saves its events after an internal error.
const FlightLog& start_flight_log(std::string_view role);

}  // namespace omx
