#include "supervisor/base/os/self_spawn.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>
#include <algorithm>

#include <csignal>

#include "loader/os/cpu_usage.h"

namespace omx {
namespace {

constexpr int kOrderDescriptor = 3;

}  // namespace

Status spawn_self(std::string_view role, View order, std::span<const int> descriptors) {
    constexpr std::string_view kCannotStart = "can't start another process";
    UniqueFd file(memfd_create("omxsup-order", MFD_CLOEXEC));
    if (!file || write(file.get(), order.data(), order.size()) != std::ssize(order)) return fail_errno(kCannotStart);
    std::vector<int> sources{file.get()};
    std::ranges::copy(descriptors, std::back_inserter(sources));
    // The copies lie above their targets, so that filling one target overwrites no other's source.
    std::vector<UniqueFd> copies;
    for (int source : sources) {
        copies.emplace_back(fcntl(source, F_DUPFD_CLOEXEC, kOrderDescriptor + static_cast<int>(sources.size())));
        if (source >= 0 && !copies.back()) return fail_errno(kCannotStart);
    }
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    int target = kOrderDescriptor;
    for (const auto& copy : copies) {
        if (copy) posix_spawn_file_actions_adddup2(&actions, copy.get(), target);
        target++;
    }
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    sigset_t none;
    sigemptyset(&none);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    std::string name = "omxsup", argument(role);
    std::array<char*, 3> words{name.data(), argument.data(), nullptr};
    int error = posix_spawn(nullptr, "/proc/self/exe", &actions, &attributes, words.data(), environ);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    return error ? fail_errno(kCannotStart, error) : Status();
}

Bytes take_spawn_order() {
    auto text = read_proc_file(fmt::format("/proc/self/fd/{}", kOrderDescriptor));
    close(kOrderDescriptor);
    auto bytes = std::as_bytes(std::span(text));
    return {bytes.begin(), bytes.end()};
}

UniqueFd take_spawn_descriptor(int index) {
    int number = kOrderDescriptor + 1 + index;
    return UniqueFd(fcntl(number, F_SETFD, FD_CLOEXEC) == 0 ? number : -1);
}

}  // namespace omx
