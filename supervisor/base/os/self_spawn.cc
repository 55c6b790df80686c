#include "supervisor/base/os/self_spawn.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>

#include <csignal>

#include "loader/os/cpu_usage.h"
#include "protocol/base/child_process.h"

namespace omx {
namespace {

constexpr int kOrderDescriptor = 3;

}  // namespace

Status spawn_self(std::string_view role, View order, std::span<const int> descriptors) {
    constexpr std::string_view kCannotStart = "can't start another process";
    UniqueFd file(memfd_create("omxsup-order", MFD_CLOEXEC));
    if (!file || write(file.get(), order.data(), order.size()) != std::ssize(order)) return fail_errno(kCannotStart);
    SpawnRequest request{
        .words = {"omxsup", std::string(role)}, .flags = POSIX_SPAWN_SETSIGMASK, .program = "/proc/self/exe"};
    request.descriptors.assign(kOrderDescriptor, SpawnRequest::kInherited);
    request.descriptors.push_back(file.get());
    request.descriptors.insert(request.descriptors.end(), descriptors.begin(), descriptors.end());
    auto pid = spawn(std::move(request));
    return pid ? Status() : fail_errno(kCannotStart, pid.error().code);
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
