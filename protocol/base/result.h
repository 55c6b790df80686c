// Errors of three kinds are kept apart. The guest's errno is data and is carried as a plain long.
// What the world does wrong (peer gone, file missing, malformed bytes) is a Result that nobody can ignore.
// What we do wrong is a CHECK that stays on in release builds.
#pragma once
#include <cerrno>
#include <cstring>
#include <expected>
#include <fmt/core.h>
#include <string>
#include <utility>

namespace omx {

// One sentence for a person, naming the place and where possible the remedy; `code` is an errno or 0.
struct Error {
    std::string what;
    int code = 0;
};

template <class T> using Result = std::expected<T, Error>;
using Status = Result<void>;

std::unexpected<Error> fail(std::string what);
// Appends strerror(errno); call it directly after the failed system call.
std::unexpected<Error> fail_errno(std::string_view what, int code = errno);

// Where it says so, and from then on of a crash: descriptor 2 at first, which a supervisor doesn't have.
void say_bugs_to(int fd);
[[noreturn]] void check_failed(const char* file, int line, const char* expression, const std::string& doing);

// After say_bugs_to, a crash or a failed check calls `report` from its signal handler, with that descriptor.
void after_bug(void (*report)(int fd));

// At a bug, `open` turns the descriptor of say_bugs_to into the one that is written to. It must not use the heap.
void open_for_bugs_by(int (*open)(int fd));

}  // namespace omx

// A condition that only a bug of ours can violate. `doing` says what was being done.
#define OMX_CHECK(condition, doing) \
    do { if (!(condition)) [[unlikely]] ::omx::check_failed(__FILE__, __LINE__, #condition, (doing)); } while (0)

// Propagates the error of a Status or Result: OMX_TRY(f());
#define OMX_TRY(...) \
    do { if (auto omx_try_ = (__VA_ARGS__); !omx_try_) return std::unexpected(std::move(omx_try_.error())); } while (0)

// Yields the value of a Result, or propagates its error: auto file = OMX_VALUE(open_file(path));
// It returns from the middle of an expression, so use it only as the whole right side of an initialisation or assignment.
#define OMX_VALUE(...) \
    (__extension__({ \
        auto omx_value_ = (__VA_ARGS__); \
        if (!omx_value_) return std::unexpected(std::move(omx_value_.error())); \
        *std::move(omx_value_); \
    }))
