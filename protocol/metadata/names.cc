#include "protocol/metadata/names.h"
#include <climits>
#include <fcntl.h>
#include <linux/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace omx {

namespace {
constexpr size_t kLongestPath = PATH_MAX - 1;
constexpr uint8_t kFactsWithExtras = 2;

bool is_whole_path(std::string_view path) { return path.starts_with('/') && path.size() <= kLongestPath; }

bool is_name(std::string_view name) {
    return !name.empty() && name.size() <= NAME_MAX && name != "." && name != ".." && !name.contains('/') && !name.substr(1).contains('\0');
}

bool may_have_facts(NameKind kind) { return kind == NameKind::directory || kind == NameKind::file; }

bool makes_sense(const ToldName& n) {
    bool leads_somewhere = !n.target.empty() && n.target.size() <= kLongestPath;
    return is_name(n.name) && n.kind <= NameKind::directory && (n.kind == NameKind::link ? leads_somewhere : n.target.empty()) &&
           (!n.facts || (n.kind == NameKind::directory ? S_ISDIR(n.facts->st_mode) : S_ISREG(n.facts->st_mode) && n.facts->st_size >= 0 && n.entries.empty()));
}

}  // namespace

void NamesFrame::encode(Writer& w) const {
    codec::put(w, afresh), w.put(moves), codec::put(w, retiring), w.put(retired);
    for (auto& d : told) {
        w.text(d.path);
        w.put(static_cast<uint8_t>(d.is_all));
        w.put(static_cast<uint32_t>(d.names.size()));
        for (auto& n : d.names) {
            w.put(n.kind);
            w.text(n.name);
            if (n.kind == NameKind::link) w.text(n.target);
            if (may_have_facts(n.kind)) w.put(n.facts && n.extras ? kFactsWithExtras : uint8_t{n.facts.has_value()});
            if (n.facts) w.put(*n.facts), w.put(n.permits), w.put(n.pin), codec::put(w, n.traits), w.bytes(n.entries);
            if (n.facts && n.extras) codec::put(w, *n.extras);
        }
    }
}

Result<NamesFrame> NamesFrame::decode(View body) {
    Reader in(body);
    NamesFrame m;
    codec::get(in, m.afresh), codec::get(in, m.moves), codec::get(in, m.retiring), codec::get(in, m.retired);
    while (in.ok() && in.left() > 0) {
        auto& d = m.told.emplace_back();
        d.path = in.text();
        auto all = in.get<uint8_t>();
        d.is_all = all;
        if (all > 1 || !is_whole_path(d.path)) in.refuse();
        for (auto n = in.get<uint32_t>(); n > 0 && in.ok(); n--) {
            auto& name = d.names.emplace_back();
            name.kind = in.get<NameKind>();
            name.name = in.text();
            if (name.kind == NameKind::link) name.target = in.text();
            if (auto has = may_have_facts(name.kind) ? in.get<uint8_t>() : 0) {
                name.facts = in.get<struct stat>();
                codec::get(in, name.permits), codec::get(in, name.pin), codec::get(in, name.traits);
                auto entries = in.bytes();
                name.entries.assign(entries.begin(), entries.end());
                if (has == kFactsWithExtras) codec::get(in, name.extras.emplace());
            }
            if (!makes_sense(name)) in.refuse();
        }
    }
    if (!in.finished()) return fail("what home sent about names of files makes no sense");
    return m;
}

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
