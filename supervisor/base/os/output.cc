#include "supervisor/base/os/output.h"

#include <fcntl.h>

#include <cstdio>
#include <system_error>

#include "protocol/base/stderr.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/options/run_options.h"

namespace omx {

void redirect_to_null(int fd) {
    UniqueFd null(open("/dev/null", O_WRONLY | O_CLOEXEC));
    if (null) dup3(null.get(), fd, O_CLOEXEC);
}

int exit_status_of(const Result<int>& status) {
    if (!status && !status.error().what.empty()) print_to_stderr("omxsup: {}\n", printable(status.error().what));
    return status.value_or(kExitOurFailure);
}

int with_checked_stdout(const std::function<int()>& command) {
    int status = 0, error = 0;
    try {
        status = command();
    } catch (const std::system_error& failure) {  // This is how fmt::print reports a failed write.
        if (!std::ferror(stdout)) throw;
        error = failure.code().value();
    }
    if (std::fflush(stdout) != 0) error = errno;
    if (!std::ferror(stdout)) return status;
    print_to_stderr("omxsup: can't write to standard output{}{}\n", error ? ": " : "",
                    error ? std::strerror(error) : "");
    return kExitOurFailure;
}

}  // namespace omx
