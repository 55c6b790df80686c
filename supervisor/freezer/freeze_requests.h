// What `omxsup save` and a supervisor tell each other (docs/internals/saving.md#the-cut). The steps are JobRequests on
// one connection, and the job goes on when that is closed.
#pragma once
#include "supervisor/savefile/saved_job.h"

namespace omx {

// In hex, as the `place` of each request.
struct FreezeTerms {
    uint32_t version = 1;
    pid_t saver = 0;
    bool is_automatic = false, includes_secrets = false;
    OMX_FIELDS(version, saver, is_automatic, includes_secrets)
};

// The text of a step's last answer. A supervisor before release 0.4 answers without it.
constexpr std::string_view kFreezeStepDone = "held";
constexpr std::string_view kSavedByAnother = "another command is saving it";

// It precedes the last answer in a `library` frame.
struct FreezeReport {
    std::vector<HomePid> processes;
    SavedOptions options;
    RawText own_file;                 // Of --save-to.
    std::vector<SavedProcess> dumps;  // Without memory and files. Each has a frame of its own.
    OMX_FIELDS(processes, options, own_file, dumps)

    void encode(Writer& out) const { codec::put(out, *this); }
};

// A supervisor starts `omxsup` with this argument for an automatic save. Its descriptor 0 takes the reason of a
// failure, or kSaveSucceeded.
constexpr std::string_view kSaverArgument = "--saver", kSaveSucceeded = "+";
struct SaverOrder {
    std::string job;
    RawText file;
    bool includes_secrets = false;
    OMX_FIELDS(job, file, includes_secrets)
};

}  // namespace omx
