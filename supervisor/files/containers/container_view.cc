#include "supervisor/files/containers/container_view.h"

#include <fcntl.h>
#include <linux/openat2.h>

#include <filesystem>
#include <numeric>
#include <sstream>

#include "loader/os/automounts.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/mountinfo.h"
#include "loader/os/process_locks.h"
#include "loader/os/rooted_paths.h"
#include "loader/os/task_status.h"
#include "protocol/metadata/container_paths.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/files/containers/plain_access.h"
#include "supervisor/process/open_files/pid_view.h"
#include "supervisor/process/state/told_calls.h"

namespace omx {
namespace {

constexpr unsigned kPinBits = 18;

std::string proc_text_of(HomeTid tid, std::string_view name) {
    return read_proc_file(fmt::format("/proc/{}/{}", tid.value, name));
}

std::string credentials_of(HomeTid tid) {
    // AppArmor has such profiles for the programs that may create user namespaces.
    auto all = proc_text_of(tid, "attr/current");
    if (all == "unconfined\n" || all.ends_with(" (unconfined)\n")) all.clear();
    std::istringstream status(proc_text_of(tid, "status"));
    for (std::string line; std::getline(status, line);)
        if (line.starts_with("Uid:") || line.starts_with("Gid:") || line.starts_with("Groups:")) all += line;
    return all;
}

// `kind` is "uid" or "gid".
std::optional<IdMap> id_map_of(HomeTid tid, const std::string& kind) {
    auto overflow =
        static_cast<uint32_t>(std::strtoul(read_proc_file("/proc/sys/kernel/overflow" + kind).c_str(), nullptr, 10));
    const IdMap map(proc_text_of(tid, kind + "_map"), overflow);
    // If our own namespace lacks ids, we cannot tell their files from those of the real owner of that id.
    bool is_ambiguous =
        map.inside(overflow) != overflow && !proc_text_of(HomeTid(getpid()), kind + "_map").contains("4294967295");
    return map.is_empty() || is_ambiguous ? std::nullopt : std::optional(map);
}

// A script may mount something, run a program without privileges on it, and unmount it.
bool has_ancestor_that_may_unmount(HomeTid tid, uint64_t mounts) {
    while (tid.value > 0 && namespace_of(tid, "mnt") == mounts) {
        const TaskStatus status(tid);
        if (status.mask("CapPrm") >> CAP_SYS_ADMIN & 1) return true;
        tid = HomeTid(static_cast<pid_t>(status.number("PPid").value_or(0)));
    }
    return false;
}

}  // namespace

std::optional<ContainerView::Identity> ContainerView::Identity::of(HomeTid tid) {
    const HomeTid self(getpid());
    Identity its{namespace_of(tid, "mnt"), namespace_of(tid, "user")};
    if (!its.mounts || !its.users) return std::nullopt;
    if (its.mounts == namespace_of(self, "mnt") && its.users == namespace_of(self, "user")) return std::nullopt;
    struct statx root{};
    if (credentials_of(tid) != credentials_of(self) ||
        !cached_statx(AT_FDCWD, fmt::format("/proc/{}/root", tid.value).c_str(), root))
        return std::nullopt;
    its.root_mount = root.stx_mnt_id, its.root_inode = root.stx_ino;
    its.may_unmount = has_ancestor_that_may_unmount(tid, its.mounts);
    return its;
}

std::shared_ptr<ContainerView> ContainerView::of(HomeTid tid, const Identity& identity, uint32_t serial) {
    std::shared_ptr<ContainerView> view(new ContainerView);
    view->identity_ = identity;
    view->first_pin_ = kImagePin | uint64_t{serial} << kPinBits;
    if (identity.users != namespace_of(HomeTid(getpid()), "user")) {
        auto users = id_map_of(tid, "uid"), groups = id_map_of(tid, "gid");
        if (!users || !groups) return nullptr;
        view->users_ = *users, view->groups_ = *groups;
    }
    view->mount_changes_.reset(open(fmt::format("/proc/{}/mountinfo", tid.value).c_str(), O_RDONLY | O_CLOEXEC));
    UniqueFd root(open(fmt::format("/proc/{}/root", tid.value).c_str(), O_PATH | O_CLOEXEC));
    if (!view->mount_changes_ || !root) return nullptr;
    view->sort_mounts(tid);
    if (auto& threads = FileThreads::of_this_process(); view->server_) {
        int copy = -1;
        threads.run_now([&] { copy = threads.copy_of(root.get()).release(); });
        if (copy >= 0)
            view->threads_root_ = std::make_shared<ThreadsDescriptor>(threads, view->server_, UniqueFd(copy));
    }
    view->root_ =
        std::make_unique<ContainerRoot>(container_root_numbered(serial), std::move(root), view->local_mounts_);
    return view;
}

// The kernel forbids changes to the layers of a mounted overlay, so one without an upper layer never changes.
void ContainerView::sort_mounts(HomeTid tid) {
    mountinfo_ = proc_text_of(tid, "mountinfo");
    const Automounts automounts(mountinfo_);
    MountView mounts(tid);
    for (const auto& mount : parse_mountinfo(mountinfo_)) {
        bool is_served = mounts.of_device(mount.device).is_served;
        bool never_changes = mount.type == "overlay" ? !mount.system_options.contains(",upperdir=")
                                                     : mount.type.starts_with("fuse.squashfuse");
        // Its directories are kept open, which would make an unmount fail.
        bool is_image =
            is_served && never_changes && !mount.has("nosymfollow") && (mount.place == "/" || !identity_.may_unmount);
        if (!is_served && !automounts.may_expire(mount.id)) local_mounts_.insert(mount.id);
        if (is_image) server_ = mount.device;
        images_[mount.place == "/" ? "" : mount.place] = is_image ? mount.id : 0;
    }
}

uint64_t ContainerView::image_at(std::string_view path) const {
    for (auto part = path.substr(prefix().size()); has_image(); part = part.substr(0, part.rfind('/'))) {
        if (auto found = images_.find(part); found != images_.end()) return found->second;
        if (part.empty()) break;
    }
    return 0;
}

// The kernel gives us its path from the root of the mount namespace, below which the process may have another root.
std::string ContainerView::path_behind(const std::string& link) const {
    std::error_code gone;
    std::string path = std::filesystem::read_symlink(link, gone), root = link_of_descriptor(root_->fd());
    if (root.empty() || !path.starts_with(root)) return "";
    path = prefix() + (path == root ? "" : root == "/" ? path : path.substr(root.size()));
    struct statx opened{}, named{};
    bool is_there = cached_statx(AT_FDCWD, link.c_str(), opened) && cached_statx(root_->find(path).get(), "", named);
    return is_there && opened.stx_ino == named.stx_ino && opened.stx_mnt_id == named.stx_mnt_id ? path : "";
}

void ContainerView::translate_owner(struct stat& facts) const {
    facts.st_uid = users_.inside(facts.st_uid);
    facts.st_gid = groups_.inside(facts.st_gid);
}

PinId ContainerView::pin(ImageFile file) {
    if (pinned_.size() >> kPinBits || file.path.size() >= ToldCall::kRoomBytes) return 0;
    pinned_.push_back(std::move(file));
    return first_pin_ + pinned_.size() - 1;
}

const ContainerView::ImageFile* ContainerView::pinned(PinId pin) const {
    return pin - first_pin_ < pinned_.size() ? &pinned_[pin - first_pin_] : nullptr;
}

std::vector<PinId> ContainerView::pins() const {
    std::vector<PinId> all(pinned_.size());
    std::iota(all.begin(), all.end(), first_pin_);
    return all;
}

UniqueFd open_in_container(const ThreadsDescriptor& root, const std::string& inner_path, int flags) {
    return open_in_root(root.get(), inner_path, flags, RESOLVE_NO_SYMLINKS);
}

}  // namespace omx
