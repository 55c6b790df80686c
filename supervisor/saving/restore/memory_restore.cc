#include "supervisor/saving/restore/memory_restore.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "loader/image/region_calls.h"
#include "loader/os/address_ranges.h"
#include "loader/restore/restore.h"
#include "loader/tracing/tracee.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

// What a fork keeps of its parent's memory.
struct InheritedMemory {
    Ranges kept;       // Whole regions, but for the end of the heap.
    Ranges stale;      // The parent's pages in those that the child does not have.
    PageRuns to_load;  // All of the child's that it does not get in this way.
};

// Calls `visit` with the address and slot of each page.
void for_each_page(const PageRuns& runs, const auto& visit) {
    for (const auto& run : runs)
        for (uint32_t i = 0; i < run.count; i++) visit(run.at + i * kPage, run.slot + i);
}

uint32_t slot_at(const PageRuns& runs, uint64_t address) {
    auto run = std::ranges::upper_bound(runs, address, {}, [](auto& each) { return each.at + each.count * kPage; });
    return run != runs.end() && run->at <= address ? run->slot + static_cast<uint32_t>((address - run->at) / kPage) : 0;
}

InheritedMemory inherited_from(const BlankProcess& parent, const SavedProcess& child, const Image& image) {
    if (!parent.saved || parent.image->mm.start_stack != image.mm.start_stack) return {.to_load = child.pages};
    constexpr uint32_t kPlainTraits = trait::huge_pages | trait::no_huge_pages | trait::no_reserve;
    InheritedMemory memory;
    for (const auto& region : image.regions) {
        auto theirs = std::ranges::upper_bound(parent.image->regions, region.start, {}, &Region::end);
        if (theirs == parent.image->regions.end() || theirs->start > region.start) continue;
        auto is_plain = [&](const Region& each) {
            return each.kind == RegionKind::anonymous && each.prot == (PROT_READ | PROT_WRITE) &&
                   each.traits == region.traits && !(each.traits & ~kPlainTraits);
        };
        bool is_heap = region.start <= image.mm.start_brk && image.mm.start_brk < region.end;
        if (is_plain(region) && is_plain(*theirs) && (region.end <= theirs->end || is_heap))
            memory.kept.push_back({region.start, std::min(region.end, theirs->end)});
    }
    auto is_kept = [&](uint64_t at) { return overlaps(memory.kept, {at, at + kPage}); };
    for_each_page(child.pages, [&](uint64_t at, uint32_t slot) {
        if (!is_kept(at) || slot_at(parent.saved->pages, at) != slot) append_page(memory.to_load, at, slot);
    });
    for_each_page(parent.saved->pages, [&](uint64_t at, uint32_t) {
        if (is_kept(at) && !slot_at(child.pages, at)) append(memory.stale, {at, at + kPage});
    });
    return memory;
}

// A plan expects the state of a new stub.
void forget_parent(BlankProcess& process) {
    auto& calls = process.calls;
    calls.require("closing descriptors", SYS_close_range, 0, UINT32_MAX);
    if (!process.image) return;
    for (size_t signal = 1; signal <= process.image->actions.size(); signal++)
        if (const auto& action = process.image->actions.at(signal - 1); action.handler | action.flags)
            calls.call(SYS_rt_sigaction, signal, calls.put(SignalAction()), 0, sizeof(uint64_t));
    for (int key = 1; process.image->keys >> key; key++) calls.call(SYS_pkey_free, key);
    calls.call(SYS_personality, personality(UINT32_MAX));
}

Status run_plan(BlankProcess& process, const Plan& plan) {
    auto& calls = process.calls;
    auto tid = calls.tid();
    omx_plan_header header{};
    OMX_TRY(read_fully(plan.memfd.get(), std::as_writable_bytes(std::span(&header, 1)), 0));
    // Its table is empty, so each copy gets the next number.
    auto init = calls.require("reaching its init", SYS_pidfd_open, 1);
    for (int number = 1; number <= kPlanFd; number++)
        calls.require("taking its plan", SYS_pidfd_getfd, init, plan.memfd.get());
    for (int file : plan.files) calls.require("taking a mapped file", SYS_pidfd_getfd, init, file);
    calls.require("mapping its plan", SYS_mmap, header.address, header.bytes, PROT_READ | PROT_WRITE,
                  MAP_PRIVATE | MAP_FIXED_NOREPLACE, kPlanFd);
    calls.require("mapping its plan", SYS_mprotect, header.address + header.code_at, header.code_bytes,
                  PROT_READ | PROT_EXEC);
    OMX_TRY(calls.status());
    user_regs_struct regs{};
    tracee::registers(tid, regs);
    regs.rip = header.entry, regs.rsp = header.stack_top, regs.rdi = header.address, regs.rsi = process.vdso;
    tracee::set_registers(tid, regs);
    for (regs.orig_rax = 0; regs.orig_rax != kStubReady;)
        if (!blank_runner().run_call(tid, 0) || !tracee::registers(tid, regs)) return fail("it has died");
    if (regs.rdi)
        return fail_errno(regs.rsi < plan.operations.size() ? plan.operations[regs.rsi].text() : "its plan",
                          -static_cast<int>(regs.rdi));
    // The landing page serves as scratch memory.
    const auto landing = plan.landing, runner = plan.runner;
    process.vdso = plan.vdsos.machines.start, process.scratch = landing;
    calls = CallInjector(blank_runner(), tid, tracee::syscall_instruction_at(process.vdso));
    calls.use_scratch(landing.start);
    calls.require("unmapping its plan", SYS_munmap, runner.start, runner.end - runner.start);
    calls.require("preparing a page", SYS_mprotect, landing.start, landing.end - landing.start, PROT_READ | PROT_WRITE);
    return calls.status();
}

Status load_pages(HomeTid tid, const PageRuns& runs, SaveReader& reader, TransferMeter& meter) {
    ProcessMemory memory(tid);
    return reader.read_pages(runs, meter, [&](uint64_t at, View pages) {
        return memory.fill(GuestAddr(at), pages) ? Status()
                                                 : fail_errno(fmt::format("its memory at {:x} cannot be written", at));
    });
}

// For /proc/self/exe. A program that an update has removed leaves the link to the stub.
void name_program(BlankProcess& process, const SavedProcess& saved, const MmFields& mm) {
    auto& calls = process.calls;
    UniqueFd program(open(saved.program.text().c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    auto init = calls.call(SYS_pidfd_open, 1);
    auto copy = calls.call(SYS_pidfd_getfd, init, program.get());
    auto map = layout_for_kernel(mm);
    map.exe_fd = static_cast<uint32_t>(copy);
    if (copy >= 0) calls.call(SYS_prctl, PR_SET_MM, PR_SET_MM_MAP, calls.put(map), sizeof map);
    calls.require("closing descriptors", SYS_close_range, 0, UINT32_MAX);
}

}  // namespace

Status restore_memory(BlankProcess& process, const SavedProcess& saved, const Image& image, ReopenedFiles& files,
                      SaveReader& reader, TransferMeter& meter) {
    std::vector<bool> is_written(image.files.size());
    for (const auto& region : image.regions)
        if (region.kind == RegionKind::shared_file && !(region.traits & trait::never_written))
            is_written[static_cast<size_t>(region.file)] = true;
    std::vector<int> fds;
    for (const auto& file : image.files) {
        auto fd = OMX_VALUE(files.for_mapping(static_cast<uint32_t>(file.handle), is_written[fds.size()]));
        fds.push_back(fd);
    }
    // Its forks would inherit what belongs to a thread, so that is set last.
    auto bare = image;
    bare.threads = {{.tid = image.threads.front().tid}};
    bare.locks_future = 0;
    auto inherited = inherited_from(process, saved, image);
    auto plan = OMX_VALUE(plan_restore(bare, fds, {}, inherited.kept));
    forget_parent(process);
    OMX_TRY(run_plan(process, plan));
    for (auto [start, end] : inherited.stale)
        process.calls.require("clearing memory", SYS_madvise, start, end - start, MADV_DONTNEED);
    name_program(process, saved, image.mm);
    OMX_TRY(process.calls.status());
    process.saved = &saved, process.image = &image;
    return load_pages(process.calls.tid(), inherited.to_load, reader, meter);
}

}  // namespace omx
