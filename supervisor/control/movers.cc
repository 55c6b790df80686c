#include "supervisor/control/movers.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <vector>

#include "protocol/base/text.h"
#include "protocol/base/unique_fd.h"
#include "policy/files/accounts.h"
#include "policy/files/policy_parser.h"

namespace omx {

namespace {

constexpr size_t kMostBytes = 64 << 10;

std::string place_of_policy() {
    auto set = [](const char* name) { auto value = getenv(name); return std::string(value && *value == '/' ? value : ""); };
    auto config = set("XDG_CONFIG_HOME");
    return (config.empty() ? set("HOME") + "/.config" : config) + "/omxsup/policy.toml";
}

std::vector<gid_t> groups_of(int socket, gid_t primary) {
    std::vector<gid_t> groups(1 << 16);
    socklen_t bytes = static_cast<socklen_t>(groups.size() * sizeof(gid_t));
    if (getsockopt(socket, SOL_SOCKET, SO_PEERGROUPS, groups.data(), &bytes) < 0) bytes = 0;
    groups.resize(bytes / sizeof(gid_t));
    groups.push_back(primary);
    return groups;
}

// Other users can make a supervisor read the file as often as they like, so an unchanged text is not parsed again.
Result<PolicyFile> parse_if_changed(const std::string& text) {
    static std::string last_text;
    static Result<PolicyFile> last;
    if (text != last_text || (!last && last.error().code)) last = parse_policy_in_child(text), last_text = text;
    return last;
}

}  // namespace

// Nobody but its owner may be able to say what it says.
Result<PolicyFile> own_policy() {
    auto path = place_of_policy();
    UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY));
    // Not there, or in somebody else's home (sudo leaves $HOME): then it isn't his.
    if (!file && (errno == ENOENT || errno == EACCES || errno == ENOTDIR)) return PolicyFile{};
    struct stat st;
    if (!file || fstat(file.get(), &st) < 0) return fail_errno(path);
    if (!S_ISREG(st.st_mode)) return fail(fmt::format("{} is not a regular file: replace it with one, or remove it", path));
    bool his = (st.st_uid == geteuid() || st.st_uid == 0) && !(st.st_mode & (S_IWGRP | S_IWOTH));
    if (!his) return fail(fmt::format("{} doesn't count: it must be yours, and nobody else may write to it (chmod go-w)", path));
    std::string text(kMostBytes, '\0');
    auto n = read(file.get(), text.data(), text.size());
    if (n < 0) return fail_errno(path);
    if (n == static_cast<ssize_t>(kMostBytes)) return fail(fmt::format("{} is too long: keep it below {} KiB", path, kMostBytes >> 10));
    text.resize(static_cast<size_t>(n));
    auto policy = parse_if_changed(text);
    return policy ? policy : fail(fmt::format("{}, {}", path, printable(policy.error().what)));
}

Result<Standing> standing_of(int socket) {
    ucred peer{};
    socklen_t bytes = sizeof peer;
    if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &bytes) < 0) return fail_errno("SO_PEERCRED");
    if (peer.uid == geteuid() || peer.uid == 0) return Standing::owner;
    auto policy = own_policy();
    if (!policy) return fail("it is another user's, whose policy file is wrong (omxsup ps tells him more)");
    auto groups = groups_of(socket, peer.gid);
    auto known = Accounts::groups();
    for (auto& name : policy->movers)
        if (auto gid = known.id_of(name); gid && std::ranges::count(groups, *gid)) return Standing::mover;
    return fail("it is another user's, whose policy (movers in " + place_of_policy() + ") doesn't let you move it");
}

}  // namespace omx
