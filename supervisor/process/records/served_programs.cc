#include "supervisor/process/records/served_programs.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <array>
#include <map>

#include "loader/os/process_locks.h"

namespace omx {
namespace {

using ServedProgramKey = std::array<uint64_t, 7>;

std::map<ServedProgramKey, ServedProgram>& served_programs() {
    static std::map<ServedProgramKey, ServedProgram> known;
    return known;
}

UniqueFd program_file_of(HomePid pid) {
    auto find = [pid] { return UniqueFd(open(fmt::format("/proc/{}/exe", pid.value).c_str(), O_PATH | O_CLOEXEC)); };
    return find_unless_locked(HomeTid(pid.value), find).value_or(UniqueFd());
}

std::optional<ServedProgramKey> key_of_program(int file) {
    struct statx facts{};
    if (!cached_statx(file, "", facts)) return std::nullopt;
    return ServedProgramKey{unique_mount_id(file).value_or(facts.stx_mnt_id),
                            facts.stx_dev_minor,
                            facts.stx_ino,
                            facts.stx_size,
                            static_cast<uint64_t>(facts.stx_mtime.tv_sec),
                            static_cast<uint64_t>(facts.stx_ctime.tv_sec),
                            facts.stx_ctime.tv_nsec};
}

}  // namespace

std::optional<ServedProgram> served_program_of(HomePid pid) {
    auto file = program_file_of(pid);
    if (!file || !MountView(HomeTid(pid.value)).of_descriptor(file.get()).is_served) return std::nullopt;
    auto key = key_of_program(file.get());
    auto known = key ? served_programs().find(*key) : served_programs().end();
    return known == served_programs().end() ? ServedProgram() : known->second;
}

void remember_served_program(HomePid pid, const ServedProgram& program) {
    constexpr size_t kRemembered = 4096;
    if (served_programs().size() >= kRemembered) served_programs().clear();
    if (auto key = key_of_program(program_file_of(pid).get())) served_programs()[*key] = program;
}

}  // namespace omx
