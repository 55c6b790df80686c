#include "supervisor/process/open_files/container_procfs.h"

#include <linux/magic.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include "loader/os/local_files.h"

namespace omx {
namespace {

dev_t our_procfs() {
    static const dev_t device = [] {
        struct stat root{};
        return stat("/proc", &root) == 0 ? root.st_dev : 0;
    }();
    return device;
}

// Each mount of proc has a device of its own. Only one of our pid namespace has a link "self" for us.
bool has_our_ids(std::string path, const ProcPath& about, dev_t device, HomeTid reader) {
    for (int parts = about.of_thread ? 4 : 2; parts > 0 && path.contains('/'); parts--) path.resize(path.rfind('/'));
    MountView mounts(reader);
    for (const auto& root : {fmt::format("/proc/{}/root", reader.value), std::string()}) {
        auto mount = find_local_file(root + path, mounts);
        struct stat facts{};
        std::array<char, 16> self{};
        if (cached_stat(mount.get(), facts) && facts.st_dev == device)
            return readlinkat(mount.get(), "self", self.data(), self.size()) > 0;
    }
    return false;
}

std::string_view line_with(std::string_view text, std::string_view key) {
    text.remove_prefix(std::min(text.find(key), text.size()));
    return text.substr(0, text.find('\n', 1));
}

// From the parent's pid to the terminal's process group.
std::string_view ids_in_stat(std::string_view text) {
    constexpr int kFields = 5;
    size_t name_end = text.rfind(") "), start = name_end == text.npos ? name_end : text.find(' ', name_end + 2);
    size_t end = start;
    for (int i = 0; i < kFields && end != text.npos; i++) end = text.find(' ', end + 1);
    return end == text.npos ? std::string_view() : text.substr(start, end - start);
}

}  // namespace

bool is_in_proc(int file, const struct stat& facts) {
    constexpr blksize_t kProcBlockBytes = 1024;
    if (facts.st_dev == our_procfs()) return true;
    struct statfs system{};
    return major(facts.st_dev) == 0 && facts.st_blksize == kProcBlockBytes && fstatfs(file, &system) == 0 &&
           system.f_type == PROC_SUPER_MAGIC;
}

std::optional<ProcPath> subject_of(int file, HomeTid reader, const PidView& of_reader) {
    auto path = link_of_descriptor(file);
    auto about = parse_proc_path(path);
    struct stat facts{};
    if (!about || !cached_stat(file, facts) || !is_in_proc(file, facts)) return std::nullopt;
    if (facts.st_dev == our_procfs() || has_our_ids(path, *about, facts.st_dev, reader)) return about;
    about->task = of_reader.is_nested() ? of_reader.find(about->task.value) : kNoSuchTask;
    return about->task == kNoSuchTask ? std::nullopt : about;
}

std::string with_ids_of(std::string_view readers_text, ProcFile file, std::string text) {
    auto take = [&](const auto& part_of) {
        std::string_view ours = part_of(text), theirs = part_of(readers_text);
        if (!ours.empty() && !theirs.empty())
            text.replace(static_cast<size_t>(ours.data() - text.data()), ours.size(), theirs);
    };
    if (file == ProcFile::stat) {
        take([](std::string_view all) { return all.substr(0, all.find(' ')); });
        take(ids_in_stat);
    } else if (file == ProcFile::status) {
        for (const auto* key : {"Tgid", "Pid", "PPid", "Uid", "Gid", "Groups", "NStgid", "NSpid", "NSpgid", "NSsid"})
            take([key](std::string_view all) { return line_with(all, fmt::format("\n{}:", key)); });
        if (readers_text.contains("\nTracerPid:\t0"))
            take([](std::string_view all) { return line_with(all, "\nTracerPid:"); });
    }
    return text;
}

}  // namespace omx
