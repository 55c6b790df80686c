#include "loader/os/mount_kinds.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/memfd.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>

#include "loader/os/automounts.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/mountinfo.h"
#include "loader/os/process_locks.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

constexpr MountKind kLocalMount{.is_served = false};

// It is false in every other thread, which may wait.
bool& has_seen_servers() {
    static thread_local bool has_seen = false;
    return has_seen;
}

struct ServerInJob {
    bool is_known_here = false;
    std::atomic<bool>* shared = nullptr;
};

ServerInJob& server_in_job() {
    static ServerInJob state;
    return state;
}

MountKind noted(const MountKind& kind) {
    has_seen_servers() |= kind.is_served;
    return kind;
}

dev_t device_in(const struct statx& facts) { return makedev(facts.stx_dev_major, facts.stx_dev_minor); }

// The kernel's own mounts are in no table, so a sample of each tells its device.
std::vector<dev_t> find_internal_devices() {
    std::vector<dev_t> devices;
    auto add = [&](long sample) {
        struct stat facts{};
        if (cached_stat(UniqueFd(static_cast<int>(sample)).get(), facts)) devices.push_back(facts.st_dev);
    };
    add(make_pipe().value_or(PipeEnds()).reader.release());
    add(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    add(eventfd(0, EFD_CLOEXEC));
    add(syscall(SYS_pidfd_open, getpid(), 0));
    add(open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC));
    for (unsigned flags : {0U, MFD_HUGETLB | MFD_HUGE_2MB, MFD_HUGETLB | MFD_HUGE_1GB})
        add(memfd_create("", MFD_CLOEXEC | flags));
    return devices;
}

bool is_internal(dev_t device) {
    static std::vector<dev_t> devices;
    if (devices.empty()) devices = find_internal_devices();
    return std::ranges::count(devices, device) > 0;
}

Automounts& last_automounts() {
    static Automounts automounts("");
    return automounts;
}

// Ids and devices are used again after an unmount, so each question looks for a change first.
const MountKinds& own_mounts() {
    static MountKinds mounts("", true);
    static int changes = -1;
    static pid_t opener = 0;
    // A forked process has closed that descriptor, or would take its parent's events.
    if (pid_t self = getpid(); std::exchange(opener, self) != self) changes = -1;
    pollfd look{changes, POLLPRI, 0};
    if (changes >= 0 && poll(&look, 1, 0) == 0) return mounts;
    if (changes < 0) changes = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    if (changes < 0) return mounts = MountKinds("", true);
    lseek(changes, 0, SEEK_SET);
    const auto text = read_to_end(changes).value_or("");
    mounts = MountKinds(text, true);
    last_automounts() = Automounts(text);
    static const MountKinds at_start = mounts;
    if (mounts.has_fuse_beyond(at_start)) note_file_server_in_job();
    has_seen_servers() |= mounts.has_servers();
    return mounts;
}

struct stat as_stat(const struct statx& facts) {
    auto as_time = [](const statx_timestamp& time) { return timespec{time.tv_sec, time.tv_nsec}; };
    struct stat plain{};
    plain.st_dev = device_in(facts);
    plain.st_ino = facts.stx_ino;
    plain.st_nlink = facts.stx_nlink;
    plain.st_mode = facts.stx_mode;
    plain.st_uid = facts.stx_uid;
    plain.st_gid = facts.stx_gid;
    plain.st_rdev = makedev(facts.stx_rdev_major, facts.stx_rdev_minor);
    plain.st_size = static_cast<off_t>(facts.stx_size);
    plain.st_blksize = facts.stx_blksize;
    plain.st_blocks = static_cast<blkcnt_t>(facts.stx_blocks);
    plain.st_atim = as_time(facts.stx_atime);
    plain.st_mtim = as_time(facts.stx_mtime);
    plain.st_ctim = as_time(facts.stx_ctime);
    return plain;
}

bool cached_stat_at(int directory, const char* path, struct stat& plain) {
    struct statx facts{};
    if (!cached_statx(directory, path, facts)) return false;
    plain = as_stat(facts);
    return true;
}

}  // namespace

MountKinds::MountKinds(std::string_view mountinfo, bool is_our_namespace) {
    for (const auto& mount : parse_mountinfo(mountinfo)) {
        const auto& type = mount.type;
        MountKind kind{.is_served = has_file_server(type, major(mount.device) != 0),
                       .is_read_only = mount.system_options.starts_with(",ro,"),
                       .is_export = type == "fuse.omxsup",
                       .device = mount.device,
                       .system = file_system_named(type)};
        // Our own root was mounted before the job, and this program's own pages may come from it.
        if (type == "overlay") kind.is_served = !is_our_namespace || (has_servers_ && mount.place != "/");
        if (auto same = by_device(kind.device)) kind.is_served = same->is_served;
        kind.may_be_fuse = kind.is_served && (type.starts_with("fuse") || (type == "overlay" && !is_our_namespace));
        has_servers_ |= kind.is_served && type != "autofs";
        rows_.emplace_back(mount.id, kind);
    }
}

bool MountKinds::has_fuse_beyond(const MountKinds& others) const {
    return std::ranges::any_of(rows_, [&](const auto& row) {
        auto known = others.by_device(row.second.device);
        return row.second.may_be_fuse && (!known || known->system.copies_up != row.second.system.copies_up);
    });
}

std::optional<MountKind> MountKinds::by_id(uint64_t id) const {
    auto row = std::ranges::find_if(rows_, [id](const auto& each) { return each.first == id; });
    return row == rows_.end() ? std::nullopt : std::optional(row->second);
}

std::optional<MountKind> MountKinds::by_device(dev_t device) const {
    auto row = std::ranges::find_if(rows_, [device](const auto& each) { return each.second.device == device; });
    return row == rows_.end() ? std::nullopt : std::optional(row->second);
}

const MountKinds& MountView::foreign() {
    if (foreign_) return *foreign_;
    auto& its =
        foreign_.emplace(thread_.value ? read_proc_file(fmt::format("/proc/{}/mountinfo", thread_.value)) : "", false);
    if (its.has_fuse_beyond(own_mounts())) note_file_server_in_job();
    return its;
}

MountKind MountView::of_device(dev_t device) {
    if (is_internal(device)) return kLocalMount;
    auto kind = own_mounts().by_device(device);
    return noted(kind ? *kind : foreign().by_device(device).value_or(MountKind()));
}

bool is_on_our_mount(const struct statx& facts) { return own_mounts().by_id(facts.stx_mnt_id).has_value(); }

MountKind MountView::of_file(const struct statx& facts) {
    if (is_internal(device_in(facts))) return kLocalMount;
    const auto& ours = own_mounts();
    auto kind = ours.by_id(facts.stx_mnt_id);
    // The files of an overlay or of a subvolume have devices that no table lists.
    if (!kind && !ours.by_device(device_in(facts))) {
        if (auto its = foreign().by_id(facts.stx_mnt_id)) kind = ours.by_device(its->device).value_or(*its);
    }
    return noted(kind ? *kind : ours.by_device(device_in(facts)).value_or(MountKind()));
}

// FUSE refuses even cached attributes to those who may not use the mount.
MountKind MountView::of_descriptor(int fd) {
    struct statx facts{};
    return cached_statx(fd, "", facts) ? of_file(facts) : noted({});
}

bool MountView::may_reach_servers() {
    const auto& ours = own_mounts();
    auto is_in_our_namespace = [&](const char* link) {
        auto facts = find_unless_locked(thread_, [path = fmt::format("/proc/{}/{}", thread_.value, link)] {
            struct statx found{};
            cached_statx(AT_FDCWD, path.c_str(), found);
            return found;
        });
        return facts && facts->stx_mask && (ours.by_id(facts->stx_mnt_id) || is_internal(device_in(*facts)));
    };
    bool may_reach = ours.has_servers() || !is_in_our_namespace("root") || !is_in_our_namespace("exe");
    has_seen_servers() |= may_reach;
    if (may_reach && !is_in_our_namespace("root")) foreign();
    return may_reach;
}

const Automounts& own_automounts() {
    own_mounts();
    return last_automounts();
}

bool has_seen_file_servers() { return has_seen_servers(); }

bool job_may_have_file_server() {
    own_mounts();
    auto& [is_known_here, shared] = server_in_job();
    return is_known_here = is_known_here || (shared && *shared);
}

void note_file_server_in_job() {
    auto& [is_known_here, shared] = server_in_job();
    is_known_here = has_seen_servers() = true;
    if (shared) *shared = true;
}

void share_file_server_flag(std::atomic<bool>* flag) {
    server_in_job().shared = flag;
    if (flag && job_may_have_file_server()) *flag = true;
}

bool cached_statx(int directory, const char* path, struct statx& facts) {
    constexpr int kFlags = AT_EMPTY_PATH | AT_STATX_DONT_SYNC | AT_NO_AUTOMOUNT;
    return statx(directory, path, kFlags, STATX_BASIC_STATS | STATX_MNT_ID, &facts) == 0;
}

bool cached_stat(int fd, struct stat& facts) { return cached_stat_at(fd, "", facts); }

bool cached_stat(const std::string& path, struct stat& facts) {
    return !path.empty() && cached_stat_at(AT_FDCWD, path.c_str(), facts);
}

}  // namespace omx
