#include "supervisor/base/os/self_spawn.h"

#include <fcntl.h>
#include <spawn.h>

#include <csignal>

#include "protocol/base/child_process.h"
#include "protocol/base/descriptor_io.h"

namespace omx {
namespace {

constexpr int kOrderDescriptor = 3;

}  // namespace

Status spawn_self(std::string_view role, View order, std::span<const int> descriptors) {
    constexpr std::string_view kCannotStart = "can't start another process";
    const auto file = make_memory_file("omxsup-order", order);
    if (!file) return fail_errno(kCannotStart, file.error().code);
    SpawnRequest request{
        .words = {"omxsup", std::string(role)}, .flags = POSIX_SPAWN_SETSIGMASK, .program = "/proc/self/exe"};
    request.descriptors.assign(kOrderDescriptor, SpawnRequest::kInherited);
    request.descriptors.push_back(file->get());
    request.descriptors.insert(request.descriptors.end(), descriptors.begin(), descriptors.end());
    auto pid = spawn(std::move(request));
    return pid ? Status() : fail_errno(kCannotStart, pid.error().code);
}

Bytes take_spawn_order() { return read_memory_file(UniqueFd(kOrderDescriptor).get()).value_or(Bytes()); }

UniqueFd take_spawn_descriptor(int index) {
    int number = kOrderDescriptor + 1 + index;
    return UniqueFd(fcntl(number, F_SETFD, FD_CLOEXEC) == 0 ? number : -1);
}

}  // namespace omx
