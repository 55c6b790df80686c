#include "supervisor/cli/service/system_setup.h"

#include <grp.h>
#include <sys/prctl.h>
#include <sys/stat.h>

#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "supervisor/cli/service/spawn.h"

namespace omx {

namespace {

namespace fs = std::filesystem;

constexpr const char* kAccount = "omxsup";

// Every user has to reach it, whatever root's umask is.
Status make_public_directory(const fs::path& path) {
    if (mkdir(path.c_str(), 0755) == 0 ? chmod(path.c_str(), 0755) == 0 : errno == EEXIST) return {};
    return fail_errno("can't make " + path.string());
}

// A static program cannot ask the system's user database, so chown does.
Status create_account() {
    OMX_TRY(make_public_directory(fs::path(kSystemKeyDirectory).parent_path()));
    OMX_TRY(make_public_directory(kSystemKeyDirectory));
    auto give = [] { return succeeds({"chown", fmt::format("{}:", kAccount), kSystemKeyDirectory}); };
    if (!give() && succeeds({"/usr/sbin/useradd", "--system", "--user-group", "--no-create-home", "--home-dir",
                             "/nonexistent", "--shell", "/usr/sbin/nologin", kAccount}))
        give();
    if (system_account()) return {};
    return fail(fmt::format("can't make the account '{}'; give {} to an account that is used for nothing else",
                            kAccount, kSystemKeyDirectory));
}

}  // namespace

Result<KeyStore> open_keys(ServiceKind kind, IfAbsent if_absent) {
    if (kind == ServiceKind::personal) return KeyStore::of_user();
    if (geteuid() != 0 && !is_system_service()) return fail("--system needs root");
    if (!system_account() && if_absent == IfAbsent::create) OMX_TRY(create_account());
    auto account = OMX_VALUE(address_system_service());
    return KeyStore(kSystemKeyDirectory, account);
}

Result<uid_t> address_system_service() {
    auto account = system_account();
    if (!account) return fail("this machine has no system service; `omxsup cluster init --system` makes one");
    setenv("OMXSUP_DAEMON", daemon_socket_name_of(*account).c_str(), 1);
    return *account;
}

Status become_system_service() {
    if (geteuid() != 0) return {};
    struct stat keys{};
    // A process that has changed its user cannot write its own uid_map until it is made dumpable again.
    if (stat(kSystemKeyDirectory, &keys) != 0 || chdir("/") != 0 || setgroups(0, nullptr) != 0 ||
        setgid(keys.st_gid) != 0 || setuid(keys.st_uid) != 0 || prctl(PR_SET_DUMPABLE, 1) != 0)
        return fail_errno("can't change to the service's account");
    return {};
}

}  // namespace omx
