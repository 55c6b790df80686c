#include "supervisor/cli/service/spawn.h"

#include <spawn.h>
#include <sys/wait.h>

#include "loader/os/cpu_usage.h"
#include "protocol/base/descriptor_io.h"

namespace omx {

SpawnRequest detached_request(Words words) {
    return {.words = std::move(words),
            .descriptors = std::vector(3, SpawnRequest::kNull),
            .closes_other_descriptors = true,
            .flags = POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGDEF,
            .directory = "/"};
}

Result<CapturedCommand> CapturedCommand::start(SpawnRequest request) {
    CapturedCommand command;
    command.output_ = OMX_VALUE(make_memory_file("omxsup-output", {}));
    request.descriptors = {SpawnRequest::kNull, command.output_.get(), command.output_.get()};
    request.flags |= POSIX_SPAWN_SETSID;
    command.pid_ = OMX_VALUE(spawn(std::move(request)));
    return command;
}

std::optional<CommandOutcome> CapturedCommand::take_outcome(bool waits) const {
    int status = -1;
    if (TEMP_FAILURE_RETRY(waitpid(pid_, &status, waits ? 0 : WNOHANG)) == 0) return std::nullopt;
    return CommandOutcome{status == 0, read_proc_file(fmt::format("/proc/self/fd/{}", output_.get()))};
}

CommandOutcome outcome_of(Words words) {
    const auto command = CapturedCommand::start(detached_request(std::move(words)));
    return command ? command->take_outcome(true).value_or(CommandOutcome())
                   : CommandOutcome{false, command.error().what};
}

std::optional<std::string> last_message_in(std::string_view output) {
    constexpr std::string_view kMark = "omxsup: ";
    const auto at = output.rfind(kMark);
    if (at == std::string_view::npos) return std::nullopt;
    output.remove_prefix(at + kMark.size());
    return std::string(output.substr(0, output.find('\n')));
}

}  // namespace omx
