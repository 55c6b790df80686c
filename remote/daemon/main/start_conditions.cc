#include "remote/daemon/main/start_conditions.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <filesystem>

#include "loader/os/scheduling.h"
#include "protocol/base/text.h"
#include "protocol/transport/listener_owner.h"
#include "remote/daemon/gate/listening.h"
#include "remote/files/exports/export_tree.h"

namespace omx {
namespace {

Status try_cpus(const std::string& cpus) {
    auto before = scheduling_of(HomeTid());
    auto lent = lend_only(cpus);
    if (before && !cpus.empty())
        syscall(SYS_sched_setaffinity, 0, before->cpus.words().size() * sizeof(uint64_t), before->cpus.words().data());
    return lent;
}

Status try_address(Result<Address> address) {
    if (!address) return std::unexpected(address.error());
    if (address->is_unix) {
        auto directory = std::filesystem::path(address->host).parent_path() / ".";
        return access(directory.c_str(), W_OK) == 0 ? Status() : fail_errno("can't listen on " + address->text());
    }
    auto listener = listen_on({.host = address->host, .port = 0});
    if (listener) return {};
    if (listener.error().code != EADDRNOTAVAIL) return std::unexpected(listener.error());
    return fail(fmt::format("can't listen on {}: this machine has no such address; see `ip address`", address->text()));
}

bool has_socket(pid_t pid, uint64_t inode) {
    namespace fs = std::filesystem;
    std::error_code unlisted, closed;
    for (fs::directory_iterator entry(fmt::format("/proc/{}/fd", pid), unlisted), end; entry != end;
         entry.increment(unlisted))
        if (fs::read_symlink(*entry, closed) == fmt::format("socket:[{}]", inode)) return true;
    return static_cast<bool>(unlisted);  // It may have any then.
}

bool listens_on_port(pid_t pid, uint16_t port) {
    return std::ranges::any_of(tcp_listeners_on(port), std::bind_front(has_socket, pid));
}

}  // namespace

Result<UniqueFd> hold_latency() {
    UniqueFd fd(open("/dev/cpu_dma_latency", O_WRONLY | O_CLOEXEC));
    int32_t microseconds = 0;
    if (!fd || write(fd.get(), &microseconds, sizeof microseconds) != sizeof microseconds)
        return fail_errno("--low-latency: can't hold /dev/cpu_dma_latency at 0 (that takes root, or a udev rule)");
    return fd;
}

Status lend_only(const std::string& cpus) {
    if (cpus.empty()) return {};
    auto wanted = parse_cpu_list(cpus);
    if (!wanted || wanted->empty())
        return fail(fmt::format("--cpus: '{}' is no list of CPUs, such as 0-3,8", printable(cpus)));
    syscall(SYS_sched_setaffinity, 0, wanted->words().size() * sizeof(uint64_t), wanted->words().data());
    auto now = scheduling_of(HomeTid());
    if (now && now->cpus == *wanted) return {};
    return fail(fmt::format("--cpus: this node may not use all of {}; `lscpu` shows the machine's CPUs", cpus));
}

Result<Address> permitted_address(const NodeOptions& o, bool has_key) {
    auto address = address_to_listen_on(o.listen, has_key || o.insecure);
    if (!address || address->loopback() || o.insecure || has_key) return address;
    return fail(
        fmt::format("{} can be reached from other machines, and this one has no key to tell them apart: run "
                    "`omxsup cluster init`, listen on 127.0.0.1 or unix:PATH, or say --insecure",
                    address->text()));
}

std::vector<UnusableSetting> unusable_settings(const NodeOptions& o) {
    std::vector<UnusableSetting> found;
    auto note = [&](std::string_view key, const auto& result) {
        if (!result) found.push_back({key, result.error()});
    };
    note("cpus", try_cpus(o.cpus));
    if (o.low_latency) note("low-latency", hold_latency());
    if (!o.listen.empty()) note("listen", try_address(Address::parse(o.listen)));
    if (!o.metrics.empty()) note("metrics", try_address(Address::parse(o.metrics)));
    note("export", ExportTree::open(o.exports, KeyStore::of_user().directory()));
    return found;
}

Status check_ports(const NodeOptions& o, pid_t present_node) {
    for (const auto& text : {o.listen, o.metrics}) {
        auto address = Address::parse(text);
        if (address && !address->is_unix && !listens_on_port(present_node, address->port)) OMX_TRY(listen_on(*address));
    }
    return {};
}

}  // namespace omx
