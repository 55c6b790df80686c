#include "loader/dump/capture.h"
#include "loader/dump/held_files.h"
#include "loader/image/image_check.h"
#include "loader/dump/mapped_files.h"
#include "loader/dump/own_pages.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/proc_fields.h"
#include "loader/procfs/proc_files.h"
#include "loader/os/scheduling.h"
#include "loader/os/text_scan.h"
#include "loader/os/vdso_symbols.h"
#include "protocol/base/file_systems.h"
#include <algorithm>
#include <elf.h>
#include <fcntl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>

namespace omx {
namespace {

// From linux/ptrace.h, which can't be included together with sys/ptrace.h.
constexpr auto kGetSignalMask = static_cast<__ptrace_request>(0x420a);
constexpr uint64_t k64BitCode = 0x33;       // the kernel's user code segment in long mode

Status capture_registers(HomePid pid, ThreadState& t) {
    struct iovec io = {&t.regs, sizeof t.regs};
    if (::ptrace(PTRACE_GETREGSET, pid.value, NT_PRSTATUS, &io) != 0) return fail_errno("registers of the process");
    // A 32-bit process answers with its own, shorter set.
    if (io.iov_len != sizeof t.regs || t.regs.cs != k64BitCode) return fail("it is a 32-bit program");
    t.regs.rax = 0;                         // what execve returns, were there anybody to return to
    t.regs.orig_rax = ~0ull;                // in no call: nothing to restart
    if (::ptrace(kGetSignalMask, pid.value, sizeof t.blocked, &t.blocked) != 0) return fail_errno("signal mask");
    return {};
}

std::unexpected<Error> cannot_leave(const MapsEntry& e, std::string_view what) {
    return fail(fmt::format("its memory at {:x}-{:x} ({}) is {}", e.start, e.end,
                            e.path.empty() ? "anonymous" : e.path, what));
}

Result<RegionKind> kind_of(const MapsEntry& e) {
    if (e.shared) return cannot_leave(e, "shared, which no new program has");
    if (e.path == "[stack]") return RegionKind::stack;
    if (e.is_vdso()) return RegionKind::vdso;
    if (e.path.empty() || e.path == "[heap]" || e.path.starts_with("[anon:")) return RegionKind::anonymous;
    if (e.inode != 0 && e.path.starts_with('/')) return RegionKind::file;
    return cannot_leave(e, "of a kind not known to omxsup");
}

class Capture {
public:
    Capture(const ProcDir& process, const FileRegistrar& registrar, const FoundFiles& found, int memory_fd, const PageMap& pages)
        : files_(process, registrar, found), own_(memory_fd, pages) {}

    Status add(const MapsEntry& e) {
        if (e.is_kernels_data()) return {};
        auto kind = kind_of(e);
        if (!kind) return std::unexpected(kind.error());
        Region g{.start = e.start, .end = e.end, .prot = e.prot, .kind = *kind, .file = -1, .file_offset = 0};
        return g.kind == RegionKind::file ? add_file(e, g) : add_memory(g);
    }

    void finish(Image& image) {
        image.regions = std::move(regions_);
        image.files = files_.take_keys();
        own_.store(image);
    }

private:
    Status add_file(const MapsEntry& e, Region g) {
        auto use = files_.use(e);
        if (!use) return std::unexpected(use.error());
        bool lost = use->index < 0;
        if (lost) {
            g.kind = RegionKind::anonymous;
        } else {
            g.file = use->index;
            g.file_offset = e.offset;
        }
        regions_.push_back(g);
        return own_.collect(g, use->fd < 0 && !lost ? OwnPages::kUnreadFile : use->fd, lost);
    }

    Status add_memory(const Region& g) {
        regions_.push_back(g);
        if (g.kind == RegionKind::vdso) return {};
        return own_.collect(g, -1, false);
    }

    MappedFiles files_;
    OwnPages own_;
    std::vector<Region> regions_;
};

Status capture_memory(const ProcDir& process, const FileRegistrar& registrar, const FoundFiles& found, Image& image) {
    auto text = process.read_text("maps");
    if (!text) return std::unexpected(text.error());
    auto maps = parse_maps(*text);
    if (!maps) return std::unexpected(maps.error());
    auto memory = process.open_file("mem", O_RDONLY);
    if (!memory) return std::unexpected(memory.error());
    const PageMap pages(OMX_VALUE(process.open_file("pagemap", O_RDONLY)));

    Capture capture(process, registrar, found, memory->get(), pages);
    for (const auto& e : *maps) OMX_TRY(capture.add(e));
    capture.finish(image);
    for (const auto& e : *maps)
        if (e.path == "[heap]") image.mm.brk = std::max(image.mm.brk, e.end);
    return {};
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

// prlimit is quicker than the text, but asks for more than a tracer's right when the process has changed its uid.
bool ask_for_limits(HomePid pid, Image& image) {
    auto& l = image.limits;
    auto ask = [&](__rlimit_resource what, uint64_t& soft, uint64_t& hard) {
        rlimit limit{};
        bool told = ::prlimit(pid.value, what, nullptr, &limit) == 0;
        soft = limit.rlim_cur, hard = limit.rlim_max;
        return told;
    };
    uint64_t core = 0, hard = 0;
    bool told = ask(RLIMIT_CORE, core, hard) && ask(RLIMIT_AS, l.as_soft, l.as_hard) && ask(RLIMIT_DATA, l.data_soft, l.data_hard) &&
                ask(RLIMIT_STACK, l.stack_soft, l.stack_hard) && ask(RLIMIT_CPU, l.cpu_soft, l.cpu_hard);
    image.core = core_limit(core);
    return told;
}

Status capture_limits(const ProcDir& process, Image& image) {
    if (ask_for_limits(process.pid(), image)) return {};
    auto text = process.read_text("limits");
    if (!text) return std::unexpected(text.error());
    auto core = core_limit(*text);
    if (!core) return std::unexpected(core.error());
    image.core = *core;
    auto& l = image.limits;
    OMX_TRY(parse_limit(*text, "Max address space", l.as_soft, l.as_hard));
    OMX_TRY(parse_limit(*text, "Max data size", l.data_soft, l.data_hard));
    OMX_TRY(parse_limit(*text, "Max stack size", l.stack_soft, l.stack_hard));
    return parse_limit(*text, "Max cpu time", l.cpu_soft, l.cpu_hard);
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
    OMX_TRY(capture_registers(pid, image.threads[0]));
    auto scheduling = scheduling_of(image.threads[0].tid);
    if (!scheduling) return std::unexpected(scheduling.error());
    image.threads[0].scheduling = std::move(*scheduling);
    auto process = ProcDir::open(pid);
    if (!process) return std::unexpected(process.error());
    OMX_TRY(capture_facts(*process, image));
    OMX_TRY(capture_status(*process, image));
    OMX_TRY(holds_no_fanotify(pid));
    OMX_TRY(capture_memory(*process, registrar, found, image));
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
