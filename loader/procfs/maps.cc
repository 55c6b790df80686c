// /proc/PID/maps, line by line.
#include "loader/procfs/maps.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "loader/image/image_check.h"
#include "loader/procfs/page_map.h"
#include "loader/procfs/proc_files.h"
#include "loader/os/task_status.h"
#include "loader/os/text_scan.h"
#include "loader/os/vdso_symbols.h"
#include <algorithm>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

namespace omx {
namespace {

constexpr uint32_t kMayHaveGuards = trait::watched << 1;           // never in an image either

// The kernel writes a newline in a path as \012 and nothing else escaped; the caller compares inodes, so that a path
// that really has these four characters is found out there.
std::string unescape(std::string_view s) {
    std::string out;
    for (size_t i = 0; i < s.size(); i++) {
        if (s.substr(i, 4) != "\\012") {
            out += s[i];
            continue;
        }
        out += '\n';
        i += 3;
    }
    return out;
}

// "r-xp"
bool parse_protection(std::string_view s, MapsEntry& e) {
    if (s.size() != 4) return false;
    constexpr std::string_view set = "rwx";
    constexpr uint32_t bit[] = {PROT_READ, PROT_WRITE, PROT_EXEC};
    e.prot = 0;
    for (size_t i = 0; i < 3; i++) {
        if (s[i] != set[i] && s[i] != '-') return false;
        if (s[i] == set[i]) e.prot |= bit[i];
    }
    e.shared = s[3] == 's';
    return s[3] == 's' || s[3] == 'p';
}

// 7f1c2000-7f1c3000 r-xp 00001000 fe:00 332383        /usr/lib/x.so
bool parse_line(std::string_view line, MapsEntry& e) {
    TextScan s(line);
    bool ok = s.hex(e.start) && s.skip('-') && s.hex(e.end) && s.skip(' ') && parse_protection(s.word(), e) &&
              s.skip(' ') && s.hex(e.offset) && s.skip(' ') && s.hex(e.dev_major) && s.skip(':') &&
              s.hex(e.dev_minor) && s.skip(' ') && s.decimal(e.inode);
    if (!ok || e.start >= e.end) return false;
    std::string_view rest = s.rest();
    size_t path_at = rest.find_first_not_of(' ');
    e.path = path_at == rest.npos ? std::string() : unescape(rest.substr(path_at));
    return true;
}

// "VmFlags: rd wr mr mw me dc". Two letters each, compared as one number: there may be ten thousand such lines.
uint32_t traits_of(std::string_view flags) {
    constexpr auto flag = [](const char* name) { return static_cast<uint16_t>(name[0] << 8 | name[1]); };
    constexpr std::pair<uint16_t, uint32_t> kTraits[] = {
        {flag("dc"), trait::dont_fork}, {flag("wf"), trait::wipe_on_fork}, {flag("hg"), trait::huge_pages},
        {flag("nh"), trait::no_huge_pages}, {flag("mg"), trait::mergeable}, {flag("dd"), trait::dont_dump},
        {flag("lo"), trait::locked}, {flag("lf"), trait::locked_on_fault}, {flag("gd"), trait::grows_down},
        {flag("nr"), trait::no_reserve}, {flag("sr"), trait::sequential}, {flag("rr"), trait::random},
        {flag("sl"), trait::sealed}, {flag("uw"), trait::watched}, {flag("gu"), kMayHaveGuards}};
    uint32_t traits = trait::never_written;
    for (TextScan s(flags); !s.rest().empty(); s.skip(' ')) {
        auto text = s.word();
        if (text.size() != 2) continue;
        auto word = flag(text.data());
        if (word == flag("mw")) traits &= ~trait::never_written;
        for (auto [name, bit] : kTraits)
            if (name == word) traits |= bit;
    }
    return traits;
}

// The flags are the last of two dozen fields behind each line that a map without them has, too.
constexpr std::string_view kFlags = "VmFlags:";

// Where the CPU has keys, "ProtectionKey:         3" is the last of the `fields` before them.
uint32_t key_of(std::string_view fields) {
    constexpr std::string_view kKey = "ProtectionKey:";
    auto line = fields.substr(fields.rfind('\n') + 1);
    uint32_t key = 0;
    if (line.starts_with(kKey)) TextScan(line.substr(line.rfind(' ') + 1)).decimal(key);
    return key % 16;
}

}  // namespace

Status parse_smaps(std::string_view text, std::vector<MapsEntry>& entries) {
    while (!text.empty()) {
        size_t end = text.find('\n');
        std::string_view line = text.substr(0, end);
        MapsEntry e{};
        if (!line.starts_with(kFlags) && parse_line(line, e)) {
            end = std::min(text.find(kFlags, line.size()), text.size()) - 1;
            e.traits = key_of(text.substr(0, end)) * trait::first_of_key;
            entries.push_back(std::move(e));
        } else if (entries.empty()) {
            return fail(fmt::format("memory map: can't read the line \"{}\"", line));
        } else if (line.starts_with(kFlags)) {
            entries.back().traits |= traits_of(line.substr(kFlags.size()));
        }
        text.remove_prefix(end == text.npos ? text.size() : end + 1);
    }
    return {};
}

bool MapsEntry::is_kernels_data() const {
    return path == "[vvar]" || path == "[vvar_vclock]" || path == "[vsyscall]" || path == "[uprobes]";
}

namespace {
// A guard is no mapping of its own to the kernel, but a piece of one.
std::vector<MapsEntry> cut_at_guards(std::vector<MapsEntry> entries, const std::vector<AddressRange>& guards) {
    if (guards.empty()) return entries;
    std::vector<MapsEntry> pieces;
    auto guard = guards.begin();
    for (auto& e : entries) {
        while (guard != guards.end() && guard->end <= e.start) ++guard;
        for (; guard != guards.end() && guard->start < e.end && e.path != "[stack]"; ++guard) {
            auto cut_off = [&](uint64_t end) {
                auto& piece = pieces.emplace_back(e);
                piece.end = end;
                if (e.inode != 0) e.offset += end - e.start;
                e.start = end;
                return &piece;
            };
            if (guard->start > e.start) cut_off(guard->start);
            cut_off(std::min(guard->end, e.end))->traits |= trait::guard;
            if (guard->end > e.end) break;
        }
        if (e.start < e.end) pieces.push_back(std::move(e));
    }
    return pieces;
}

// To look for them is to walk all page tables. Since Linux 6.19 a mapping says whether it has ever had one.
bool may_have_guards(const std::vector<MapsEntry>& entries) {
    constexpr uint32_t kTells = 6 << 16 | 19 << 8;
    return kernel_version() < kTells || std::ranges::any_of(entries, [](auto& e) { return e.traits & kMayHaveGuards; });
}
}  // namespace

// Piece by piece: of ten thousand mappings this is 7 MB, and to make room for those takes half as long as to read them.
Result<std::vector<MapsEntry>> read_smaps(const ProcDir& process) {
    constexpr size_t kMany = 500, kMostAsARule = 65530;            // vm.max_map_count
    auto file = OMX_VALUE(process.open_file("smaps", O_RDONLY));
    std::vector<MapsEntry> entries;
    std::string buffer(1 << 16, '\0');
    for (size_t used = 0;;) {
        // The kernel walks a mapping's pages twice if its entry overflows the page in which a read is prepared.
        constexpr size_t kReadBytes = 2816;
        auto n = ::read(file.get(), buffer.data() + used, std::min(buffer.size() - used, kReadBytes));
        if (n < 0) return fail_errno("memory map");
        used += static_cast<size_t>(n);
        if (n > 0 && used < buffer.size() / 2) continue;           // a read gives a page at most
        if (entries.size() > kMany) entries.reserve(kMostAsARule);  // pages that aren't used cost nothing, to move ten thousand does
        std::string_view text(buffer.data(), used);
        auto end = n == 0 ? used : text.find('\n', std::min(text.rfind(kFlags), used)) + 1;    // of the last whole one
        OMX_TRY(parse_smaps(text.substr(0, end), entries));
        if (n == 0 && !may_have_guards(entries)) return entries;
        if (n == 0) {
            // No mapping shows the pages of MADV_GUARD_INSTALL, and before Linux 6.16 this scan does not either.
            PageMap pages(process.open_file("pagemap", O_RDONLY).value_or(UniqueFd()));
            return cut_at_guards(std::move(entries), pages.scan({{0, kUserEnd}}, {.any_of = PageScan::kGuard}).value_or(Ranges()));
        }
        std::ranges::copy(text.substr(end), buffer.begin());
        used -= end;
        if (used == buffer.size()) buffer.resize(2 * used);
    }
}

Result<std::vector<MapsEntry>> parse_maps(std::string_view text) {
    std::vector<MapsEntry> entries;
    entries.reserve(static_cast<size_t>(std::ranges::count(text, '\n')));     // to move ten thousand takes long
    while (!text.empty()) {
        size_t end = text.find('\n');
        std::string_view line = text.substr(0, end);
        MapsEntry e{};
        if (!parse_line(line, e)) return fail(fmt::format("memory map: can't read the line \"{}\"", line));
        entries.push_back(std::move(e));
        if (end == text.npos) break;
        text.remove_prefix(end + 1);
    }
    return entries;
}

std::vector<MapsEntry> maps_of(HomeTid tid) {
    auto entries = parse_maps(read_unless_locked(tid, "maps"));
    return entries ? std::move(*entries) : std::vector<MapsEntry>();
}

std::vector<MapsEntry> maps_of(HomePid pid) {
    auto entries = maps_of(HomeTid(pid.value));
    if (!entries.empty()) return entries;
    for (auto tid : tasks_of(pid))
        if (entries = maps_of(tid); !entries.empty()) break;
    return entries;
}

static std::optional<FileId> id_by_cached_stat(const auto& file) {
    struct stat facts{};
    return cached_stat(file, facts) ? std::optional(FileId{facts.st_dev, facts.st_ino}) : std::nullopt;
}

std::optional<FileId> cached_id_of(int fd) { return id_by_cached_stat(fd); }

std::optional<FileId> cached_id_of(HomeTid tid, int number) {
    return id_by_cached_stat(fmt::format("/proc/{}/fd/{}", tid.value, number));
}

}  // namespace omx
