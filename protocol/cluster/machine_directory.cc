#include "protocol/cluster/machine_directory.h"

#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <fstream>

#include "protocol/base/file_systems.h"
#include "protocol/base/words.h"

namespace omx {

namespace {

namespace fs = std::filesystem;

bool is_there(const fs::path& path) { return access(path.c_str(), F_OK) == 0; }

// The first line is the format's.
std::string machine_named_in(const fs::path& file) {
    std::ifstream text(file);
    std::string name;
    std::getline(text, name);
    return text >> name ? lower_case(name) : "";
}

}  // namespace

std::string machine_name() {
    utsname system{};
    uname(&system);
    auto name = lower_case(system.nodename);
    std::ranges::replace_if(name, [](unsigned char c) { return !std::isalnum(c) && c != '.' && c != '_'; }, '-');
    return name.find_first_not_of('.') == std::string::npos ? "unnamed" : name;
}

fs::path user_config_directory() {
    const char *config = std::getenv("XDG_CONFIG_HOME"), *home = std::getenv("HOME");
    if (config && config[0] == '/') return fs::path(config) / "omxsup";
    return fs::path(home && home[0] == '/' ? home : "/nonexistent") / ".config/omxsup";
}

fs::path own_machine_directory() { return user_config_directory() / "machines" / machine_name(); }

// On a local disk the keys are this machine's whatever it is called now, so a laptop may change its name.
fs::path user_key_directory() {
    auto common = user_config_directory(), own = own_machine_directory();
    if (is_there(own / kMachineFile)) return own;
    if (!is_on_network_file_system(common)) return common;
    if (is_there(common / kMachineFile))
        return machine_named_in(common / kMachineFile) == machine_name() ? common : own;
    // Release 0.2.0 let all machines use one key, which goes on until `cluster add` gives one its own.
    return is_there(common / "member.key") ? common : own;
}

bool is_on_network_file_system(fs::path path) {
    struct statfs about{};
    while (statfs(path.c_str(), &about) != 0) {
        if (!path.has_relative_path()) return false;
        path = path.parent_path();
    }
    return file_system_of_type(about.f_type).place != FileSystem::Place::local;
}

}  // namespace omx
