// fmt::print throws if it can't write. A terminal that is gone, or a log's disk that is full, must end no node and change no status.
#pragma once
#include <fmt/core.h>
#include <unistd.h>

namespace omx {

template <class... Args> void print_to_stderr(fmt::format_string<Args...> format, Args&&... args) {
    auto text = fmt::format(format, std::forward<Args>(args)...);
    if (write(STDERR_FILENO, text.data(), text.size()) < 0) { /* nobody reads it */ }
}

}  // namespace omx
