// What `omxsup save` and a supervisor tell each other (docs/internals/saving.md#the-cut). The steps are JobRequests on
// one connection, and the job goes on when that is closed.
#pragma once
#include "loader/os/address_ranges.h"
#include "loader/procfs/maps.h"
#include "supervisor/base/counters/job_identity.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

// In hex, as the `place` of each request.
struct FreezeTerms {
    uint32_t version = 1;
    pid_t saver = 0;
    bool is_automatic = false, includes_secrets = false;
    bool tries_again = false;  // The saver comes back after it has closed this connection.
};

// The text of a step's last answer. A supervisor before release 0.4 answers without it.
constexpr std::string_view kFreezeStepDone = "held";
constexpr std::string_view kSavedByAnother = "another command is saving it";
// The end of each refusal that --save-secrets lifts.
constexpr std::string_view kSecrets = ", so it may hold secrets; --save-secrets writes them to the file";

struct ProcessDump {
    SavedProcess process;  // Without memory and files.
    Ranges holes;          // Of its large shared anonymous mappings. Reading them would fill them.
};

using StandardStreams = std::array<FileId, 3>;
// The files that a process has as 0, 1 and 2.
StandardStreams standard_streams_of(HomePid);

// It precedes the last answer in a `library` frame.
struct FreezeReport {
    std::vector<HomePid> processes;
    SavedOptions options;
    RawText own_file;  // Of --save-to.
    // The leader knows the streams with which the job's command began.
    HomePid command;
    StandardStreams streams{};
    std::vector<ProcessDump> dumps;  // Each has a frame of its own.
};

// A supervisor starts `omxsup` with this argument. Its descriptor 0 takes the reason of a failure, or kSaveSucceeded
// and perhaps a line for the user. It gives an end of file when the user has been told.
constexpr std::string_view kSaverArgument = "--saver", kSaveSucceeded = "+";
struct SaverOrder {
    enum class Task : uint8_t {
        save,
        check,          // It reports each obstacle to a save, and leaves the job alone.
        mark_finished,  // Descriptor 1 is the claim to the file, and 2 the socket of a save that is under way.
    };
    Task task{};
    JobIdentity job;
    RawText file;
    bool includes_secrets = false;
    StandardStreams streams{};  // Only for a check.
};

}  // namespace omx
