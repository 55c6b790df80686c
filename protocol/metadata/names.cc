#include "protocol/metadata/names.h"
#include <climits>
#include <fcntl.h>
#include <linux/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace omx {

namespace {
constexpr size_t kLongestPath = PATH_MAX - 1;

bool is_name(std::string_view name) {
    return !name.empty() && name.size() <= NAME_MAX && name != "." && name != ".." && !name.contains('/') && !name.substr(1).contains('\0');
}

}  // namespace

bool ToldName::is_sound() const {
    bool leads_somewhere = !target.empty() && target.size() <= kLongestPath;
    return is_name(name) && kind <= NameKind::directory && (kind == NameKind::link ? leads_somewhere : target.empty()) &&
           (!facts || (kind == NameKind::directory ? S_ISDIR(facts->st_mode) : S_ISREG(facts->st_mode) && facts->st_size >= 0 && entries.empty()));
}

bool ToldDirectory::is_sound() const { return path.starts_with('/') && path.size() <= kLongestPath; }

std::optional<NameQuestion> NameQuestion::of(uint32_t nr, const CallArgs& a) {
    using Question = std::optional<NameQuestion>;
    constexpr uint64_t of_stat = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_EMPTY_PATH, of_access = AT_SYMLINK_NOFOLLOW | AT_EACCESS;
    constexpr uint64_t of_statx = of_stat | AT_STATX_SYNC_TYPE, makes_files = O_CREAT | (O_TMPFILE & ~O_DIRECTORY);
    auto opens = [](uint64_t path, uint64_t flags) {
        return flags & makes_files ? Question() : NameQuestion{.path = path, .follows = !(flags & O_NOFOLLOW), .opens = true};
    };
    auto reads = [](uint64_t path, uint64_t to, uint64_t room) {
        auto bytes = static_cast<int>(room);
        return bytes <= 0 ? Question() : NameQuestion{path, false, Wants::target, to, static_cast<uint64_t>(bytes)};
    };
    auto stats = [](uint64_t path, uint64_t to, uint64_t flags) {
        return flags & ~of_stat ? Question() : NameQuestion{path, !(flags & AT_SYMLINK_NOFOLLOW), Wants::facts, to, sizeof(struct stat)};
    };
    auto accesses = [](uint64_t path, uint64_t mode, uint64_t flags) {
        bool makes_sense = !(mode & ~uint64_t{R_OK | W_OK | X_OK}) && !(flags & ~of_access);
        auto wants = mode == F_OK ? Wants::existence : Wants::permission;
        return makes_sense ? NameQuestion{.path = path, .follows = !(flags & AT_SYMLINK_NOFOLLOW), .wants = wants, .mode = static_cast<uint8_t>(mode)} : Question();
    };
    switch (nr) {
        case SYS_readlink: return reads(a[0], a[1], a[2]);
        case SYS_stat: return stats(a[0], a[1], 0);
        case SYS_lstat: return stats(a[0], a[1], AT_SYMLINK_NOFOLLOW);
        case SYS_access: return accesses(a[0], a[1], 0);
        case SYS_open: return opens(a[0], a[1]);
        case SYS_execve: return NameQuestion{.path = a[0]};
        default: break;
    }
    if (auto directory = static_cast<int>(a[0]); directory != AT_FDCWD) {
        auto flags = nr == SYS_statx ? a[2] : nr == SYS_newfstatat || nr == SYS_faccessat2 ? a[3] : 0;
        if (directory < 0 || (flags & AT_EMPTY_PATH)) return std::nullopt;
        auto question = of(nr, {static_cast<uint64_t>(AT_FDCWD), a[1], a[2], a[3], a[4]});
        if (question) question->directory = directory;
        return question;
    }
    bool makes_sense = !(a[2] & ~of_statx) && (a[2] & AT_STATX_SYNC_TYPE) != AT_STATX_SYNC_TYPE && !(a[3] & STATX__RESERVED);
    switch (nr) {
        case SYS_readlinkat: return reads(a[1], a[2], a[3]);
        case SYS_openat: return opens(a[1], a[2]);
        case SYS_newfstatat: return stats(a[1], a[2], static_cast<uint32_t>(a[3]));
        case SYS_faccessat: return accesses(a[1], a[2], 0);
        case SYS_faccessat2: return accesses(a[1], a[2], static_cast<uint32_t>(a[3]));
        case SYS_statx: {
            auto mask = static_cast<uint32_t>(a[3]);
            auto wants = StatxExtras::can_answer(static_cast<uint32_t>(a[2]), mask) ? Wants::facts : Wants::no_more;
            if (!makes_sense) return std::nullopt;
            return NameQuestion{.path = a[1], .follows = !(a[2] & AT_SYMLINK_NOFOLLOW), .wants = wants, .to = a[4], .statx_mask = mask};
        }
        default: return std::nullopt;
    }
}

bool changes_view_of_names(uint32_t nr) {
    return nr == SYS_chdir || nr == SYS_fchdir || nr == SYS_unshare || changed_by(nr) == Changes::rights;
}

bool opens_only_to_read(uint64_t open_flags) { return !(open_flags & (O_ACCMODE | O_CREAT | O_TRUNC | O_DIRECT | O_PATH)); }

}  // namespace omx
