#include "policy/programs.h"

#include <algorithm>

namespace omx {

namespace {
constexpr std::string_view kTracers[] = {
    "bpftrace", "criu", "dlv", "fakeroot-ng", "gdb", "gdb-multiarch", "gdbserver", "lldb", "lldb-server",
    "ltrace",   "omxsup", "perf", "proot",    "reptyr", "rr",            "strace",    "strace64", "uftrace",
};
// Distributions install several versions side by side: lldb-14, lldb-server-14, perf_6.1.
constexpr std::string_view kWithVersion[] = {"lldb-", "perf_"};

// `cluster add` installs this program as omxsup-HASH, and commands show a shorter name for it.
bool is_members_copy(std::string_view name) {
    constexpr std::string_view kPrefix = "omxsup-";
    constexpr size_t kHashDigits = 64, kShortDigits = 12;
    if (!name.starts_with(kPrefix)) return false;
    name.remove_prefix(kPrefix.size());
    bool has_length = name.size() == kHashDigits || name.size() == kShortDigits;
    return has_length && name.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}
}  // namespace

bool traces_others(std::string_view program) {
    auto name = program.substr(program.rfind('/') + 1);
    return std::ranges::find(kTracers, name) != std::end(kTracers) || is_members_copy(name) ||
           std::ranges::any_of(kWithVersion, [&](auto start) { return name.starts_with(start); });
}

}  // namespace omx
