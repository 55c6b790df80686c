#include "supervisor/cli/status/background_command.h"

#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <fstream>

#include "protocol/base/child_process.h"
#include "protocol/base/text.h"

namespace omx {

Result<BackgroundCommand> BackgroundCommand::start(std::vector<std::string> words) {
    words.insert(words.begin(), "omxsup");
    BackgroundCommand command;
    command.output_.reset(memfd_create("omxsup-output", MFD_CLOEXEC));
    if (!command.output_) return fail_errno("can't start " + words[1]);
    command.pid_ = OMX_VALUE(spawn({.words = std::move(words),
                                    .descriptors = {SpawnRequest::kNull, command.output_.get(), command.output_.get()},
                                    .flags = POSIX_SPAWN_SETSID,  // ssh must not ask for a password on the screen.
                                    .program = "/proc/self/exe"}));
    return command;
}

std::optional<std::vector<std::string>> BackgroundCommand::take_output() const {
    if (waitpid(pid_, nullptr, WNOHANG) == 0) return std::nullopt;
    std::vector<std::string> lines;
    std::ifstream file(fmt::format("/proc/self/fd/{}", output_.get()));
    for (std::string line; std::getline(file, line);) lines.push_back(printable(line));
    return lines;
}

}  // namespace omx
