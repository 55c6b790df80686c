#include "supervisor/cli/service/installed_program.h"

#include <unistd.h>

#include <array>
#include <fstream>

#include "protocol/base/text.h"
#include "protocol/cluster/machine_directory.h"

namespace omx {

namespace {

namespace fs = std::filesystem;

constexpr const char* kOwnProgram = "/proc/self/exe";

fs::path draft_of(const fs::path& path) { return fmt::format("{}.{}.{}", path.native(), machine_name(), getpid()); }

// Without `replaces` a file that is there already stays, because another machine may be running it over NFS.
Status copy_program(const fs::path& source, const fs::path& path, bool replaces) {
    std::error_code error;
    auto draft = draft_of(path);
    if (fs::copy_file(source, draft, fs::copy_options::overwrite_existing, error))
        fs::permissions(draft, static_cast<fs::perms>(0755), error);
    if (!error && (replaces || (link(draft.c_str(), path.c_str()) != 0 && errno != EEXIST)))
        fs::rename(draft, path, error);
    unlink(draft.c_str());
    return error ? fail_errno("can't write " + printable(path.native()), error.value()) : Status();
}

// A file or link that the user has put there stays.
void link_command(const fs::path& command, const fs::path& program) {
    std::error_code ignored;
    if (fs::exists(fs::symlink_status(command, ignored)) &&
        fs::read_symlink(command, ignored).parent_path() != program.parent_path())
        return;
    fs::create_directories(command.parent_path(), ignored);
    fs::create_symlink(program, draft_of(command), ignored);
    fs::rename(draft_of(command), command, ignored);
}

// Only this machine's processes keep a deleted file alive. A home with several machines' keys may be an exported disk.
void remove_other_versions(const fs::path& program) {
    std::error_code ignored;
    if (is_on_network_file_system(program) || fs::exists(own_machine_directory().parent_path(), ignored)) return;
    for (const auto& entry : fs::directory_iterator(program.parent_path(), ignored))
        if (entry.path() != program && entry.path().filename().native().starts_with("omxsup-"))
            fs::remove(entry, ignored);
}

}  // namespace

Result<std::string> install_for_system() {
    constexpr const char* kInstalled = "/usr/local/bin/omxsup";
    std::error_code ignored;
    auto own = fs::read_symlink(kOwnProgram, ignored).string();
    if (own.starts_with("/usr/")) return own;
    OMX_TRY(copy_program(kOwnProgram, kInstalled, true));
    return kInstalled;
}

Result<std::string> install_for_user() {
    constexpr size_t kCopysNameBytes = 7 + 64, kShortNameBytes = 7 + 12;
    std::error_code error;
    auto own = fs::read_symlink(kOwnProgram, error);
    if (error) return fail_errno("can't find omxsup's own program file", error.value());
    auto name = own.filename().native();
    const char* home = std::getenv("HOME");
    if (name.size() != kCopysNameBytes || !name.starts_with("omxsup-") || !home || home[0] != '/') return own;
    auto program = fs::path(home) / ".local/lib/omxsup" / name.substr(0, kShortNameBytes);
    fs::create_directories(program.parent_path(), error);
    // A home that is read-only or noexec leaves the copy where it is.
    if (link(own.c_str(), program.c_str()) != 0 && errno != EEXIST && !copy_program(kOwnProgram, program, false))
        return own;
    if (access(program.c_str(), X_OK) != 0) return unlink(program.c_str()), own;
    link_command(fs::path(home) / ".local/bin/omxsup", program);
    remove_other_versions(program);
    return program;
}

Result<std::string> reinstall(const std::string& source, fs::path path, bool is_system) {
    const char* variable = std::getenv("HOME");
    fs::path home = variable && variable[0] == '/' ? variable : "/nonexistent";
    auto own_directory = is_system ? fs::path("/usr/local/lib") : home / ".local/lib/omxsup";
    if (path.empty()) path = own_directory / (is_system ? "omxsup-former" : "omxsup-former-" + machine_name());
    if (std::error_code ignored; !fs::equivalent(source, path, ignored)) {
        fs::create_directories(path.parent_path(), ignored);
        OMX_TRY(copy_program(source, path, true));
    }
    if (std::error_code ignored; !is_system && fs::equivalent(path.parent_path(), own_directory, ignored))
        link_command(home / ".local/bin/omxsup", own_directory / path.filename());
    return path;
}

bool runs_this_program(pid_t pid) {
    std::ifstream ours(kOwnProgram), its(fmt::format("/proc/{}/exe", pid));
    for (std::array<char, 1 << 16> a{}, b{}; ours && its;) {
        ours.read(a.data(), a.size()), its.read(b.data(), b.size());
        if (ours.gcount() != its.gcount() || a != b) return false;
    }
    return ours.eof() && its.eof();
}

}  // namespace omx
