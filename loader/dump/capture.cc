#include "loader/dump/capture.h"
#include "loader/dump/captured_memory.h"
#include "loader/dump/held_files.h"
#include "loader/image/image_check.h"
#include "loader/dump/mapped_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/proc_fields.h"
#include "loader/pages/page_source.h"
#include "loader/procfs/proc_files.h"
#include "loader/os/scheduling.h"
#include "loader/os/text_scan.h"
#include "loader/os/vdso_symbols.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/file_systems.h"
#include "protocol/recorder/precondition.h"
#include <algorithm>
#include <elf.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <time.h>

namespace omx {
namespace {

Status capture_registers(ThreadState& t) {
    if (!tracee::registers(t.tid, t.regs)) return fail_errno("registers of the process");
    if (!is_64_bit(t.regs)) return fail("it is a 32-bit program");
    t.regs.rax = 0;                         // what execve returns, were there anybody to return to
    t.regs.orig_rax = ~0ull;                // in no call: nothing to restart
    if (!tracee::signal_mask(t.tid, t.blocked)) return fail_errno("signal mask");
    return {};
}

Result<RegionKind> kind_of(const MapsEntry& e) {
    if (e.shared) return refusal_of(e, "is shared, which no new program has");
    if (e.path == "[stack]") return RegionKind::stack;
    if (e.is_vdso()) return RegionKind::vdso;
    if (e.is_anonymous()) return RegionKind::anonymous;
    if (e.inode != 0 && e.path.starts_with('/')) return RegionKind::file;
    return refusal_of(e, "is of a kind not known to omxsup");
}

// An image is one frame. Only a program whose file cannot be opened comes near that size at its exec.
Status capture_pages(const std::vector<PageRange>& ranges, Image& image) {
    constexpr size_t kMaxBytes = kMaxFrameBytes / 4 * 3, kMaxRunBytes = 256 << 10;
    auto source = OMX_VALUE(PageSource::open(HomeTid(image.pid.value), ranges));
    Ranges runs;
    while (const auto run = OMX_VALUE(source.next(kMaxRunBytes))) {
        if (image.storage.size() > kMaxBytes)
            return fail(fmt::format("its own memory is over {} MiB, more than one image may have", kMaxBytes >> 20));
        runs.push_back({run->address, run->address + run->bytes.size()});
        image.storage.insert(image.storage.end(), run->bytes.begin(), run->bytes.end());
    }
    // A run may span several regions, but a content must lie in one.
    Reader stored{View(image.storage)};
    for (const auto& range : ranges)
        for (const auto [start, end] : without(runs, {}, {range.start, range.end}))
            image.contents.push_back({start, stored.raw(end - start)});
    OMX_EXPECT(stored.finished(), image.pid.value);
    return {};
}

Status capture_memory(const ProcDir& process, const FileRegistrar& registrar, const FoundFiles& found, Image& image) {
    const auto text = OMX_VALUE(process.read_text("maps"));
    const auto maps = OMX_VALUE(parse_maps(text));
    MappedFiles files(process, registrar, found);
    std::vector<PageRange> ranges;
    for (const auto& mapping : maps) {
        if (mapping.is_kernels_data()) continue;
        auto& region = image.regions.emplace_back(region_of(mapping));
        region.kind = OMX_VALUE(kind_of(mapping));
        if (mapping.path == "[heap]") image.mm.brk = std::max(image.mm.brk, mapping.end);
        if (region.kind == RegionKind::vdso) continue;
        auto& range = ranges.emplace_back(region.start, region.end);
        if (region.kind != RegionKind::file) continue;
        if (const auto use = OMX_VALUE(files.use(mapping)); use.index >= 0) {
            region.file = use.index;
            region.file_offset = mapping.offset;
            range.of_file = true;
        } else {  // The mapping of a file that cannot be opened becomes memory.
            region.kind = RegionKind::anonymous;
            range.everything = true;
        }
    }
    image.files = files.take_keys();
    return capture_pages(ranges, image);
}

// All actions but the ignored ones are the default ones after an exec.
Status capture_status(const ProcDir& process, Image& image) {
    auto status = OMX_VALUE(process.read_text("status"));
    auto threads = field_number(status, "Threads"), ignored = field_number(status, "SigIgn", 16);
    if (!threads || !ignored) return fail("process status: SigIgn or Threads is missing");
    if (*threads != 1) return fail(fmt::format("it has {} threads right after exec", *threads));
    for (size_t i = 0; i < image.actions.size(); i++)
        if (*ignored >> i & 1) image.actions[i].handler = 1;
    return {};
}

Status capture_limits(const ProcDir& process, Image& image) {
    auto text = OMX_VALUE(process.read_text("limits"));
    image.core = OMX_VALUE(core_limit(text));
    auto& l = image.limits;
    OMX_TRY(parse_limit(text, "Max address space", l.as_soft, l.as_hard));
    OMX_TRY(parse_limit(text, "Max data size", l.data_soft, l.data_hard));
    OMX_TRY(parse_limit(text, "Max stack size", l.stack_soft, l.stack_hard));
    return parse_limit(text, "Max cpu time", l.cpu_soft, l.cpu_hard);
}

}  // namespace

Status capture_layout(const ProcDir& process, Image& image) {
    image.auxv = OMX_VALUE(read_auxv(process));
    if (auxv_value(View(image.auxv), AT_PHENT) != sizeof(Elf64_Phdr)) return fail("it is a 32-bit program");
    auto stat = OMX_VALUE(process.read_text("stat"));
    image.mm = OMX_VALUE(parse_stat(stat));
    image.name = name_in_stat(stat);
    return {};
}

Status capture_facts(const ProcDir& process, Image& image) {
    image.kernel_version = kernel_version();
    image.handled = signalfd_signals(process.pid());
    OMX_TRY(capture_layout(process, image));
    auto personality = OMX_VALUE(process.read_text("personality"));
    if (!TextScan(personality).hex(image.personality)) return fail("personality: not a number");
    return capture_limits(process, image);
}

Result<Image> capture_exec(HomePid pid, const FileRegistrar& registrar, const FoundFiles& found) {
    Image image;
    image.pid = pid;
    image.threads.emplace_back().tid = HomeTid(pid.value);
    OMX_TRY(capture_registers(image.threads[0]));
    auto scheduling = OMX_VALUE(scheduling_of(image.threads[0].tid));
    image.threads[0].scheduling = std::move(scheduling);
    auto process = OMX_VALUE(ProcDir::open(pid));
    OMX_TRY(capture_facts(process, image));
    OMX_TRY(capture_status(process, image));
    OMX_TRY(holds_no_fanotify(pid));
    OMX_TRY(capture_memory(process, registrar, found, image));
    OMX_TRY(check_image(image));        // what the node would refuse is refused here, with the process still whole
    return image;
}

Result<FileKey> key_of(int fd) {
    struct stat s;
    if (is_path_only(fd) ? !cached_stat(fd, s) : ::fstat(fd, &s) != 0) return fail_errno("fstat");
    if (!S_ISREG(s.st_mode)) return fail("not a regular file");
    auto ns = [](const struct timespec& t) { return t.tv_sec * 1'000'000'000ll + t.tv_nsec; };
    FileKey key{.device = s.st_dev, .inode = s.st_ino, .bytes = static_cast<uint64_t>(s.st_size),
                .mtime_ns = ns(s.st_mtim), .ctime_ns = ns(s.st_ctim), .cacheable = false};
    key.cacheable = has_distinct_ctime(s);
    if (is_unique_across_mounts(s)) return key;
    // The key's ctime is only ever compared, so it can name the mount too. The multiplier spreads neighbouring ids.
    auto mount = unique_mount_id(fd);
    if (mount) key.ctime_ns ^= static_cast<int64_t>(*mount * 0x9e3779b97f4a7c15 >> 2);
    key.cacheable &= mount.has_value();
    return key;
}

}  // namespace omx
