#include "supervisor/saving/dump/memory_dump.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "loader/dump/guest_capture.h"
#include "loader/dump/handler_frames.h"
#include "loader/image/image_check.h"
#include "loader/os/vdso_symbols.h"
#include "loader/procfs/maps.h"
#include "loader/vdso/our_vdso.h"
#include "loader/vdso/vdso_detours.h"
#include "supervisor/saving/dump/process_census.h"
#include "supervisor/saving/freeze/freeze_requests.h"

namespace omx {
namespace {

std::string why_not_saved(const MapsEntry& mapping, bool includes_secrets) {
    const auto& path = mapping.path;
    if (mapping.traits & trait::sealed) return "is sealed";
    if (path.starts_with("/SYSV")) return "is System V shared memory";
    if (path.starts_with("/[") || (!path.empty() && !path.starts_with('/') && !path.starts_with("[anon") &&
                                   path != "[heap]" && path != "[stack]"))
        return "belongs to the kernel";
    if (includes_secrets) return "";
    if (mapping.traits & trait::locked) return fmt::format("is locked{}", kSecrets);
    // The C library marks the state of getrandom in both ways, and a restored process does not use that.
    bool is_hidden = (mapping.traits & trait::dont_dump) && !(mapping.traits & trait::wipe_on_fork);
    return is_hidden && path.empty() ? fmt::format("is non-dumpable{}", kSecrets) : "";
}

// A file may have been mapped under a temporary name, as sem_open does. Only its directory and the job's other
// mappings can tell its present one.
std::string other_name_of(const MapsEntry& mapping, OutsideHolders& outside) {
    auto directory = std::filesystem::path(mapping.path).parent_path();
    if (auto name = outside.name_within_job(mapping)) return *name;
    std::unique_ptr<DIR, int (*)(DIR*)> listing(opendir(directory.c_str()), closedir);
    while (const auto* entry = listing ? readdir(listing.get()) : nullptr) {
        if (entry->d_ino != mapping.inode || entry->d_type == DT_DIR) continue;
        auto path = (directory / std::data(entry->d_name)).string();
        UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW));
        if (file && may_be_mapped_there(file.get(), mapping)) return path;
    }
    return mapping.path;
}

}  // namespace

Status check_mapping(const MapsEntry& mapping, bool includes_secrets) {
    auto why = why_not_saved(mapping, includes_secrets);
    return why.empty() ? Status() : refusal_of(mapping, why);
}

void MemoryDump::add_region(Region region, RegionKind kind, std::optional<uint32_t> object, bool is_read_whole) {
    if (object) {
        auto file = std::ranges::find(memory_.image.files, *object, &FileKey::handle);
        region.file = static_cast<int32_t>(file - memory_.image.files.begin());
        if (file == memory_.image.files.end()) memory_.image.files.push_back({.handle = *object});
    } else {
        region.file_offset = 0;
    }
    // The pages of shared memory are stored with its object.
    region.kind = kind;
    if (kind == RegionKind::shared_anonymous) return memory_.image.regions.push_back(region);
    memory_.add(region, kind, is_read_whole);
}

Status MemoryDump::add(MapsEntry mapping, Region region, HomeTid tid, bool is_code, FileContents& files,
                       OutsideHolders& outside) {
    if (!mapping.shared && (mapping.inode == 0 || mapping.path == "/dev/zero"))
        return add_region(region, mapping.path == "[stack]" ? RegionKind::stack : RegionKind::anonymous), Status();
    if (auto unnamed = files.find_unnamed_file(mapping))
        return add_region(region, mapping.shared ? RegionKind::shared_anonymous : RegionKind::file, unnamed), Status();
    if (mapping.shared && is_monitoring_file(mapping.path) && !(mapping.traits & trait::never_written))
        return add_region(region, RegionKind::shared_anonymous, files.add_shared_memory(tid, mapping, holes_)),
               Status();
    if (mapping.shared && mapping.path.ends_with(" (deleted)") && !is_shared_anonymous(mapping))
        mapping.path = other_name_of(mapping, outside);
    if (auto other = is_semaphore_file(mapping.path) ? outside.mapper_of(mapping) : std::nullopt)
        return fail(fmt::format("is shared with process {}, which is outside the job", other->value));
    UniqueFd place(open(mapping.path.c_str(), O_PATH | O_CLOEXEC));
    struct stat facts{};
    if (place && fstat(place.get(), &facts) == 0 && !S_ISREG(facts.st_mode)) return fail("belongs to a device");
    UniqueFd file(place ? open(fmt::format("/proc/self/fd/{}", place.get()).c_str(), O_RDONLY | O_CLOEXEC) : -1);
    if (file && is_mapped_there(file.get(), mapping)) {
        auto object = OMX_VALUE(files.add_mapped_file(file.get(), mapping, is_code));
        return add_region(region, mapping.shared ? RegionKind::shared_file : RegionKind::file, object), Status();
    }
    // An update has replaced a library, for example. All that is mapped of it counts as memory.
    if (!mapping.shared || (mapping.traits & trait::never_written && mapping.path.starts_with("/usr/")))
        return add_region(region, RegionKind::anonymous, {}, true), Status();
    if (mapping.path.starts_with('/') && !mapping.path.ends_with(" (deleted)"))
        return fail("is shared, of a file that cannot be opened again");
    if (auto other = outside.mapper_of(mapping))
        return fail(fmt::format("is shared with process {}, which is outside the job", other->value));
    return add_region(region, RegionKind::shared_anonymous, files.add_shared_memory(tid, mapping, holes_)), Status();
}

Result<MemoryDump> MemoryDump::plan(SavedProcess& process, const Ranges& holes, FileContents& files,
                                    OutsideHolders& outside, bool includes_secrets) {
    HomeTid tid(process.home_pid);
    auto image = Image::decode(process.image);
    if (!image || image->regions.size() != 1) return fail("its supervisor has sent a bad image");
    auto directory = ProcDir::open(HomePid(tid.value));
    auto maps = OMX_VALUE(directory ? read_smaps(*directory) : std::unexpected(directory.error()));
    MemoryDump dump;
    dump.memory_.image = std::move(*image), dump.holes_ = holes;
    const auto ours = dump.memory_.image.regions.front();
    Vdsos vdsos{.ours = {ours.start, ours.end}};
    std::set<FileId> code;
    for (const auto& mapping : maps)
        if (mapping.prot & PROT_EXEC) code.insert(mapping.id());
    for (const auto& mapping : maps) {
        if (mapping.is_vdso()) vdsos.machines = {mapping.start, mapping.end};
        // A process that has never been away has pointers into this kernel's vDSO, so a copy leads to ours.
        if (mapping.is_vdso() && mapping.start == ours.end) {
            dump.vdso_copy_at_ = mapping.start;
            dump.memory_.image.regions.push_back({mapping.start, mapping.end, PROT_READ | PROT_EXEC});
        }
        if (mapping.is_kernels_data() || mapping.is_vdso()) continue;
        for (auto [start, end] : without({{mapping.start, mapping.end}}, {vdsos.ours})) {
            Region region{start, end, mapping.prot, {}, -1, mapping.offset, mapping.traits & trait::all};
            OMX_TRY(check_mapping(mapping, includes_secrets));
            if (auto added = dump.add(mapping, region, tid, code.contains(mapping.id()), files, outside); !added)
                return refusal_of(mapping, added.error().what);
        }
    }
    std::ranges::sort(dump.memory_.image.regions, {}, &Region::start);
    OMX_TRY(check_image(dump.memory_.image));
    if (has_handler_over(HomePid(tid.value), dump.memory_.image, {.machines = vdsos.machines}))
        return fail_for_now("a signal's handler has interrupted it while it read a clock");
    process.image = to_bytes(dump.memory_.image);
    return dump;
}

Status MemoryDump::write(SavedProcess& process, SaveWriter& writer, TransferMeter& meter) const {
    OMX_TRY(store_memory(HomeTid(process.home_pid), memory_.own, 0, process.pages, writer, meter));
    if (!vdso_copy_at_) return {};
    auto copy = vdso_with_detours(own_vdso(), our_vdso_bytes());
    copy.resize(whole_pages(copy.size()));
    PageRuns runs;
    OMX_TRY(writer.add(runs, vdso_copy_at_, copy, SaveWriter::Zeroes::skipped));
    process.pages.insert(std::ranges::upper_bound(process.pages, vdso_copy_at_, {}, &PageRun::at), runs.begin(),
                         runs.end());
    return {};
}

}  // namespace omx
