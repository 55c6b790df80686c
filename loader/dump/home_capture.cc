#include "loader/dump/home_capture.h"
#include "loader/dump/common_files.h"
#include "loader/dump/guest_capture.h"
#include "loader/dump/held_files.h"
#include "loader/dump/mapping_locks.h"
#include "loader/image/image_check.h"
#include "loader/dump/mapped_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/vdso/our_vdso.h"
#include "loader/procfs/proc_files.h"
#include "loader/procfs/maps.h"
#include "loader/vdso/vdso_detours.h"
#include "loader/os/vdso_symbols.h"
#include "protocol/syscalls/remote_memory.h"
#include <algorithm>
#include <fcntl.h>
#include <set>
#include <sys/mman.h>
#include <sys/stat.h>

namespace omx {
namespace {

// Of bigger ones that are no programs a node fetches what is touched (`omxsup node --lazy-above`).
constexpr uint64_t kFetchedAhead = 128ull << 20;

// Every call that is injected into a process runs from the vDSO. Without it the first one would be a fatal fault.
constexpr std::string_view kNoVdso = "it has unmapped or disabled its vDSO, as valgrind does; start it with `omxsup run` instead";

uint64_t size_of(int fd) {
    struct stat st;
    return fd >= 0 && cached_stat(fd, st) ? static_cast<uint64_t>(st.st_size) : 0;
}

class HomeRegions {
public:
    HomeRegions(HomeCapture& capture, const ProcDir& process, Others& others, const FileRegistrar& registrar,
                const FoundFiles& found, const SharingRules& rules, std::optional<uint64_t> ours)
        : capture_(capture), process_(process), everybody_else_(others), files_(process, registrar, found), rules_(rules),
          ours_(ours) {}

    Status add(const MapsEntry& e) {
        if (e.is_kernels_data()) return keep(e), Status{};
        if (e.is_vdso()) return add_vdso(e);
        if (e.traits & trait::sealed) return refusal_of(e, "is sealed");
        auto g = region_of(e);
        if (e.start == ours_) return add(g, RegionKind::vdso);
        if (e.shared) return add_shared(e, g);
        if (e.inode != 0) return add_file(e, g);
        return add_memory(e, g);
    }

    void finish() {
        auto& image = capture_.image;
        image.files = files_.take_keys();
        auto files = static_cast<int32_t>(image.files.size());
        for (auto& g : image.regions)
            if (g.file >= kOthers) g.file += files - kOthers;
        for (auto& c : capture_.common) c.index += image.files.size();
        for (auto& m : capture_.memory) m.index += image.files.size();
        for (auto& other : others_) image.files.push_back(other.key);
    }

    // A copy lets go of the mapping's open file, and remote memory keeps it beyond munmap. Not after finish.
    bool changes_life_of_open_file(const MapsEntry& e) const {
        auto& regions = capture_.image.regions;
        auto g = std::ranges::lower_bound(regions, e.start, {}, &Region::start);
        if (g->kind == RegionKind::shared_anonymous) return !is_shared_anonymous(e);
        if (g->file < kOthers) return true;
        // The C library locks no semaphore's file, and every pool has some.
        return others_[static_cast<size_t>(g->file - kOthers)].key.device == remote_memory::kDevice &&
               !is_shared_anonymous(e) && !e.path.starts_with("/dev/shm/sem.");
    }

private:
    void keep(const MapsEntry& e) {
        if (e.end <= kUserEnd) capture_.kept.push_back({e.start, e.end});
    }

    Status add(Region g, RegionKind kind, bool everything = false) {
        capture_.add(g, kind, everything);
        return {};
    }

    Status add_memory(const MapsEntry& e, const Region& g) {
        if (e.path == "[stack]") {
            keep(e);
            return add(g, RegionKind::stack);
        }
        if (!e.is_anonymous()) return refusal_of(e, "is of a kind not known to omxsup");
        if (e.traits & trait::watched) capture_.watched.push_back({e.start, e.end});
        if (e.path == "[heap]") capture_.image.mm.brk = std::max(capture_.image.mm.brk, e.end);
        return add(g, RegionKind::anonymous);
    }

    // Of a file that can't be opened all that is mapped travels, touched or not: code as memory, and data as a file of its own.
    Status add_file(const MapsEntry& e, Region g) {
        auto use = OMX_VALUE(files_.use(e));
        if (use.index < 0 && e.end - e.start > kFetchedAhead) return refusal_of(e, "is of a big file that can't be opened again");
        if (use.index < 0 && ((e.prot & PROT_EXEC) || is_system_path(e.path) || e.path == "/dev/zero"))
            return add(g, RegionKind::anonymous, true);
        if (use.index < 0) {
            auto copy = OMX_VALUE(files_.use_copy_of(e));
            g.file = copy.index;
            return add(g, RegionKind::file);
        }
        g.file = use.index, g.file_offset = e.offset;
        return add(g, RegionKind::file);
    }

    struct Other { MappedFileId id; bool read_only; FileKey key; };

    // What is mapped shared and can change. True: it is new.
    bool find_other(const MapsEntry& e, Region& g) {
        bool read_only = e.traits & trait::never_written;
        auto id = files_.id_of(e);
        auto known = std::ranges::find_if(others_, [&](auto& o) { return o.id == id && o.read_only == read_only; });
        bool is_new = known == others_.end();
        g.file = kOthers + static_cast<int32_t>(known - others_.begin()), g.file_offset = e.offset;
        if (is_new) others_.push_back({id, read_only, {}});
        return is_new;
    }

    // By its inode, as on a node; `bytes` is how long it has to be there.
    Status add_memory_to_share(MapsEntry e, Region g) {
        e.traits &= ~trait::never_written;             // one memory, whoever may write to it
        bool is_new = find_other(e, g);
        auto index = static_cast<size_t>(g.file - kOthers);
        auto& key = others_[index].key;
        if (is_new) key = key_of_shared_memory(e), capture_.memory.push_back({index, e.id()});
        key.bytes = std::max(key.bytes, e.offset + (e.end - e.start));
        return add(g, RegionKind::shared_anonymous, true);
    }

    bool may_be_remote(const MapsEntry& e) const {
        return rules_.may_be_remote && can_be_remote(e) && remote_count_ < remote_memory::kMaxMappings;
    }

    bool becomes_remote(const MapsEntry& e) {
        auto other = may_be_remote(e) ? everybody_else_.who_maps(e) : std::nullopt;
        return other && other->value != getpid();
    }

    Status add_remote(Region g) {
        if (find_other(MapsEntry{}, g)) others_.back().key.device = remote_memory::kDevice;
        g.file_offset = ++remote_count_ * remote_memory::kStride;
        return add(g, RegionKind::shared_file);
    }

    Status add_shared(const MapsEntry& e, Region g) {
        if (is_shared_anonymous(e)) {
            if (becomes_remote(e)) return add_remote(g);
            auto other = everybody_else_.who_maps(e);
            return other ? refusal_of(e, fmt::format("is shared with process {}", other->value)) : add_memory_to_share(e, g);
        }
        if (e.path.starts_with("/SYSV")) return refusal_of(e, "is System V shared memory");
        bool read_only = e.traits & trait::never_written;
        if (files_.is_served(e)) return add_served(e, g);
        if (!read_only && becomes_remote(e)) return add_remote(g);  // To find its file would take a search.
        int access = read_only ? O_RDONLY : O_RDWR;
        auto file = files_.originals().behind(e, access);
        if (!file) file = open_common_file(process_, e, access, files_.found(e));
        if (read_only && file && rules_.may_be_copied(file.get())) return add_steady(e, g);
        if (becomes_remote(e)) return add_remote(g);
        if (everybody_else_.have_no_part_in(e, process_, file.get())) return add_memory_to_share(e, g);
        if (!file) return refusal_of(e, "is shared, of something that can't be opened again");
        auto obstacle = everybody_else_.obstacle_to(files_.id_of(e), [&] { return rules_.why_not_exclusive(file.get()); });
        if (!obstacle.empty()) return may_be_remote(e) ? add_remote(g) : fail(obstacle);
        if (find_other(e, g)) capture_.common.push_back({others_.size() - 1, std::move(file), !read_only});
        return add(g, RegionKind::shared_file);
    }

    // No lease could keep others from it.
    Status add_served(const MapsEntry& e, const Region& g) {
        if ((e.traits & trait::never_written) && files_.found(e) && files_.found(e)->is_steady) return add_steady(e, g);
        if (becomes_remote(e) || (may_be_remote(e) && everybody_else_.are_all_but_one())) return add_remote(g);
        return refusal_of(e, "is shared, of a file that a file server has");
    }

    Status add_steady(const MapsEntry& e, Region g) {
        auto use = OMX_VALUE(files_.use(e));
        if (use.index < 0) return refusal_of(e, "is shared, of a file that can't be opened again");
        g.file = use.index, g.file_offset = e.offset;
        return add(g, RegionKind::shared_file);
    }

    // The machine's own. Who has been away has ours, and no pointer into this one, which has been put aside.
    Status add_vdso(const MapsEntry& e) {
        if (!(e.prot & PROT_EXEC) || e.end - e.start < own_vdso().size()) return fail(std::string(kNoVdso));
        capture_.vdso = e.start;
        keep(e);
        if (ours_) return {};
        uint64_t bytes = our_vdso_bytes();
        auto& image = capture_.image;
        Region ours{.start = e.start - bytes, .end = e.start, .prot = PROT_READ | PROT_EXEC, .kind = RegionKind::vdso};
        if (!image.regions.empty() && image.regions.back().end > ours.start) return refusal_of(e, "leaves no room for ours");
        image.regions.push_back(ours);
        image.regions.push_back({.start = e.start, .end = e.end, .prot = PROT_READ | PROT_EXEC});
        image.storage = vdso_with_detours(own_vdso(), bytes);
        image.contents.push_back({e.start, View(image.storage)});
        return {};
    }

    static constexpr int32_t kOthers = 1 << 24;        // a region's file is one of these: their numbers come later
    HomeCapture& capture_;
    const ProcDir& process_;
    Others& everybody_else_;
    MappedFiles files_;
    std::vector<Other> others_;                // behind the files
    const SharingRules& rules_;
    std::optional<uint64_t> ours_;
    uint64_t remote_count_ = 0;
};

}  // namespace

std::vector<FileKey> files_mapped_by(HomePid pid, const FileRegistrar& registrar, const FoundFiles& found) {
    auto process = ProcDir::open(pid);
    if (!process || !holds_no_fanotify(pid)) return {};
    auto maps = maps_of(pid);
    std::set<FileId> programs;
    for (auto& e : maps)
        if (e.prot & PROT_EXEC) programs.insert(e.id());
    bool is_program = false;
    FileRegistrar what_it_needs_at_once = [&](UniqueFd file, const std::string& path) -> Result<FileKey> {
        if (!is_program && size_of(file.get()) > kFetchedAhead) return fail("it is big");
        return registrar(std::move(file), path);
    };
    MappedFiles files(*process, what_it_needs_at_once, found);
    for (auto& e : maps) {
        is_program = programs.contains(e.id());
        if (e.inode != 0 && e.path.starts_with('/') && !(e.shared && (e.prot & PROT_WRITE))) (void)files.use(e);
    }
    return files.take_keys();
}

Result<HomeCapture> capture_at_home(HomePid pid, Others& others, const FileRegistrar& registrar,
                                    const SharingRules& rules, const FoundFiles& found) {
    HomeCapture capture;
    capture.image.pid = pid;
    auto process = OMX_VALUE(ProcDir::open(pid));
    OMX_TRY(holds_no_fanotify(pid));
    OMX_TRY(capture_facts(process, capture.image));
    auto maps = OMX_VALUE(read_smaps(process));
    auto ours = find_our_vdso(process, maps);
    capture.own.reserve(maps.size()), capture.image.regions.reserve(maps.size() + 1);
    HomeRegions regions(capture, process, others, registrar, found, rules, ours);
    for (const auto& e : maps) OMX_TRY(regions.add(e));
    if (!capture.vdso) return fail(std::string(kNoVdso));
    OMX_TRY(check_mapping_locks(maps, [&](const MapsEntry& e) { return regions.changes_life_of_open_file(e); }));
    regions.finish();
    return capture;
}

}  // namespace omx
