#include "remote/process/traps/filter.h"
#include "loader/island/island.h"
#include "loader/stub/plan.h"
#include "protocol/syscalls/table.h"
#include "remote/process/traps/call_stops.h"
#include <asm/vsyscall.h>
#include <memory>
#include <seccomp.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

namespace omx {
namespace {

struct ReleaseContext { void operator()(void* ctx) const { seccomp_release(ctx); } };
using Context = std::unique_ptr<void, ReleaseContext>;

Status checked(int code, std::string_view doing) {
    if (code < 0) return fail_errno(fmt::format("seccomp filter: {}", doing), -code);
    return {};
}

Status add_when(void* ctx, const Row& row, uint32_t action, const When& when) {
    scmp_arg_cmp conditions[]{{when.argument, SCMP_CMP_MASKED_EQ, when.mask, when.value},
                              {when.second, SCMP_CMP_MASKED_EQ, when.second_mask, when.second_value}};
    if (when.second_isnt) conditions[1] = {when.second, SCMP_CMP_NE, when.second_value, 0};
    unsigned count = when.second_mask ? 2 : 1;
    return checked(seccomp_rule_add_array(ctx, action, row.number, count, conditions), row.name);
}

Status add_row(void* ctx, const Row& row) {
    int nr = row.number;
    if (traced_by_ptrace(row)) return checked(seccomp_rule_add(ctx, SCMP_ACT_TRACE(0), nr, 0), row.name);
    if (untrapped(row)) return checked(seccomp_rule_add(ctx, SCMP_ACT_ALLOW, nr, 0), row.name);
    for (auto& when : row.local_when) OMX_TRY(add_when(ctx, row, SCMP_ACT_ALLOW, when));
    for (auto& when : row.stopped_when) OMX_TRY(add_when(ctx, row, SCMP_ACT_TRACE(0), when));
    return {};
}

Result<FilterProgram> exported(void* ctx) {
    UniqueFd file(memfd_create("filter", MFD_CLOEXEC));
    if (!file) return fail_errno("memfd_create");
    OMX_TRY(checked(seccomp_export_bpf(ctx, file.get()), "export"));
    struct stat info{};
    if (fstat(file.get(), &info) < 0) return fail_errno("fstat");
    FilterProgram program(static_cast<size_t>(info.st_size) / sizeof(sock_filter));
    if (pread(file.get(), program.data(), static_cast<size_t>(info.st_size), 0) != info.st_size)
        return fail_errno("read of the filter");
    if (program.empty() || program.size() > BPF_MAXINSNS)
        return fail(fmt::format("the filter has {} instructions", program.size()));
    return program;
}

// Any other call skips so many instructions.
void add_numbers(FilterProgram& program, std::initializer_list<uint32_t> numbers, uint8_t skipped) {
    auto left = static_cast<uint8_t>(numbers.size());
    program.push_back(BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)));
    for (uint32_t nr : numbers) {
        left--;
        program.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, nr, left, left ? uint8_t{0} : skipped));
    }
}

// Calls that are let through by where they come from, or the next question is asked.
void add_calls_from(FilterProgram& program, std::initializer_list<uint32_t> numbers, uint32_t start, uint32_t bytes) {
    constexpr uint32_t kIpLow = offsetof(seccomp_data, instruction_pointer), kIpHigh = kIpLow + 4;
    add_numbers(program, numbers, 6);
    program.insert(program.end(), {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, kIpHigh),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 0, 4),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, kIpLow),
        BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, start, 0, 2),
        BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, start + bytes, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    });
}

// The island's code maps and reads the worker's file, and the runner maps files for an image and sets up its process; nobody
// else in the guest does so natively. libseccomp can't say that; and looked at before the number it would cost every call the
// kernel's memory of those that are always allowed. So it is asked last: wherever the program would notify, it jumps to
// this instead.
void let_ours_through(FilterProgram& program, bool uses_stops) {
    constexpr uint32_t kNotify = SECCOMP_RET_USER_NOTIF;
    for (size_t i = 0, end = program.size(); i < end; i++)
        if (program[i].code == (BPF_RET | BPF_K) && program[i].k == kNotify)
            program[i] = BPF_STMT(BPF_JMP | BPF_JA, static_cast<uint32_t>(end - i - 1));
    add_calls_from(program, {SYS_pread64, SYS_mmap}, OMX_ISLAND_CODE, OMX_ISLAND_CODE_BYTES);
    add_calls_from(program, {SYS_mmap, SYS_prctl, SYS_close_range}, OMX_RUNNER_CODE, OMX_PLAN_PAGE);
    // What has no number is no call to the kernel, whatever is answered: it would restart none, and hand our -ERESTART… to the guest.
    program.insert(program.end(), {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ~0u, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
    });
    // The kernel restarts no call from the vsyscall page, so a signal must not end the wait for its answer.
    program.insert(program.end(), {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, instruction_pointer) + 4),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, VSYSCALL_ADDR >> 32, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE),
    });
    if (uses_stops)
        program.insert(program.end(), {
            BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
            BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, CallStops::kInstallCall, 1, 0),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE | CallStops::kMark),
        });
    program.push_back(BPF_STMT(BPF_RET | BPF_K, kNotify));
}

}  // namespace

Result<FilterProgram> build_filter(bool folds_cpus, bool uses_stops) {
    Context ctx(seccomp_init(SCMP_ACT_NOTIFY));
    if (!ctx) return fail("libseccomp can't make a filter (2.5 or newer is needed)");
    // A guest that calls by the i386 or x32 entry can't be served by this table.
    OMX_TRY(
        checked(seccomp_attr_set(ctx.get(), SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_KILL_PROCESS), "foreign architectures"));
    OMX_TRY(checked(seccomp_attr_set(ctx.get(), SCMP_FLTATR_CTL_OPTIMIZE, 2), "binary tree"));
    for (const Row& row : rows()) {
        if (!folds_cpus || (row.number != SYS_rseq && row.number != SYS_getcpu)) OMX_TRY(add_row(ctx.get(), row));
        else if (row.number == SYS_rseq)
            OMX_TRY(add_when(ctx.get(), row, SCMP_ACT_ALLOW, {.argument = 3, .mask = ~0ull << 32, .value = kOurOwnRseq}));
    }
    struct OwnCall { uint32_t nr; uint8_t argument; uint32_t value; };
    for (auto [nr, argument, value] : {OwnCall{SYS_userfaultfd, 0, kUserfaultFlags}, {SYS_close, 1, 0}, {SYS_prctl, 0, PR_SET_NAME},
                                       {SYS_seccomp, 1, kAddedFilterFlags}})
        OMX_TRY(add_when(ctx.get(), *find_row(nr), SCMP_ACT_ALLOW, {3, ~0ull, kWorkersOwnCall, argument, ~0u, value}));
    auto program = exported(ctx.get());
    if (program) let_ours_through(*program, uses_stops);
    return program;
}

}  // namespace omx
