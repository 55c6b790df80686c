#include "loader/os/automounts.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/limits.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <vector>

#include "loader/os/container_root.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/mountinfo.h"
#include "protocol/metadata/container_paths.h"

namespace omx {

Automounts::Automounts(std::string_view mountinfo) {
    if (!mountinfo.contains(" - autofs ")) return;
    std::map<uint64_t, std::vector<MountEntry>> children;
    for (const auto& mount : parse_mountinfo(mountinfo)) {
        children[mount.parent].push_back(mount);
        if (mount.type != "autofs") continue;
        autofs_.insert(mount.id);
        places_[mount.place] = Top::autofs;
        last_names_.insert(mount.place.substr(mount.place.rfind('/') + 1));
    }
    for (std::vector<uint64_t> parents(autofs_.begin(), autofs_.end()); !parents.empty();) {
        auto parent = parents.back();
        parents.pop_back();
        for (const auto& child : children[parent]) {
            if (is_autofs(parent) && !is_autofs(child.id)) places_[child.place] = Top::other;
            if (expiring_.insert(child.id).second) parents.push_back(child.id);
        }
    }
}

std::string_view Automounts::managed_part(std::string_view path) const {
    for (auto part = path; part.starts_with('/'); part = part.substr(0, part.rfind('/')))
        if (auto place = places_.find(part); place != places_.end()) return place->second == Top::autofs ? path : part;
    return {};
}

bool Automounts::manages(int directory, std::string_view name) const {
    if (!last_names_.contains(name)) return false;
    std::array<char, PATH_MAX> text{};
    auto bytes = readlink(fmt::format("/proc/self/fd/{}", directory).c_str(), text.data(), text.size());
    if (bytes <= 0) return true;
    std::string_view path(text.data(), static_cast<size_t>(bytes));
    return places_.contains(fmt::format("{}/{}", path == "/" ? "" : path, name));
}

// RESOLVE_CACHED fails wherever autofs would wait or call its daemon.
MountedPath::MountedPath(const std::string& path, bool may_pass_autofs) {
    if (!container_root_of(path).empty()) {
        const auto* root = ContainerRoot::of(path);
        // The directory above a local mount may be served.
        for (size_t known : {path.rfind('/'), path.size()}) {
            if (!root || start_) break;
            start_ = root->find_local(std::string_view(path).substr(0, known));
            if (start_) text_ = fmt::format("/proc/self/fd/{}/.{}", start_.get(), path.substr(known));
        }
        return;
    }
    const std::string managed(may_pass_autofs ? own_automounts().managed_part(path) : "");
    if (managed.empty()) {
        text_ = path;
        return;
    }
    open_how how{.flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_CACHED | RESOLVE_NO_SYMLINKS};
    start_.reset(static_cast<int>(syscall(SYS_openat2, AT_FDCWD, managed.c_str(), &how, sizeof how)));
    struct statx facts{};
    if (!start_ || !cached_statx(start_.get(), "", facts)) return;
    if (own_automounts().is_autofs(facts.stx_mnt_id) ? managed != path : MountView().of_file(facts).is_served) return;
    // The dot takes a call that follows no links past the one in /proc.
    text_ = fmt::format("/proc/self/fd/{}/.{}", start_.get(), path.substr(managed.size()));
}

}  // namespace omx
