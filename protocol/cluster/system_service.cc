#include "protocol/cluster/system_service.h"

#include <sys/stat.h>

#include "protocol/cluster/daemon_socket.h"

namespace omx {

namespace {

// In a user namespace, every user without a mapping appears as this one.
constexpr uid_t kUnmappedUser = 65534;

std::optional<bool> assumed_own_key;

bool has_member_key(const std::filesystem::path& directory) {
    return access((directory / "member.key").c_str(), F_OK) == 0;
}

}  // namespace

std::optional<uid_t> system_account() {
    struct stat about{};
    if (stat(kSystemKeyDirectory, &about) != 0 || about.st_uid == 0 || about.st_uid == kUnmappedUser)
        return std::nullopt;
    return about.st_uid;
}

bool is_system_service() { return system_account() == geteuid(); }

void assume_own_member_key(bool has_one) { assumed_own_key = has_one; }

std::optional<uid_t> system_service_in_use() {
    auto account = system_account();
    if (!account || account == geteuid() || !has_member_key(kSystemKeyDirectory)) return std::nullopt;
    if (assumed_own_key ? *assumed_own_key : has_member_key(user_key_directory())) return std::nullopt;
    auto own = own_daemon_socket_name();
    return own != daemon_socket_name_of(*account) && connect_to_daemon(own) ? std::nullopt : account;
}

}  // namespace omx
