#include "remote/process/start/cpu_numbering.h"

#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <ranges>

#include "loader/os/task_stat.h"
#include "loader/restore/restore.h"
#include "protocol/base/unique_mapping.h"

namespace omx {
namespace {

constexpr uint32_t kUsualSignature = 0x53053053;
constexpr uint32_t kLeastRseqBytes = 32, kUnregister = 1;

int64_t answer_rseq(GuestThread& t, const RseqArea& area, uint32_t flags) {
    auto& known = t.unregistered_rseq;
    bool is_known = known.address && known.address == area.address && known.size == area.size;
    if (flags == kUnregister && is_known) return known = {}, 0;
    if (flags == 0 && is_known) return -EBUSY;
    if (flags != 0 || known.address || area.size < kLeastRseqBytes || area.address % kLeastRseqBytes) return -EINVAL;
    return keep_rseq_unregistered(t, area) ? 0 : -EFAULT;
}

uint32_t within(const CpuSet& affinity, uint32_t cpu) {
    if (affinity.empty() || affinity.contains(cpu)) return cpu;
    auto allowed = std::views::iota(0U) | std::views::filter([&](uint32_t each) { return affinity.contains(each); });
    return *std::ranges::next(allowed.begin(), static_cast<ptrdiff_t>(cpu % affinity.size()));
}

}  // namespace

// The signature precedes each abort handler. In the C library it is only the operand of a mov.
bool has_rseq_sections(View code) {
    constexpr unsigned kMovMask = 0xf8, kMovImmediate = 0xb8;
    for (size_t from = 1; from < code.size();) {
        const auto* found = memmem(&code[from], code.size() - from, &kUsualSignature, sizeof kUsualSignature);
        if (!found) break;
        auto at = static_cast<size_t>(static_cast<const std::byte*>(found) - code.data());
        if ((std::to_integer<unsigned>(code[at - 1]) & kMovMask) != kMovImmediate) return true;
        from = at + sizeof kUsualSignature;
    }
    return false;
}

bool CpuNumbering::needs_real_numbers(int file, uint64_t offset, uint64_t bytes) {
    constexpr size_t kMaxRemembered = 4096;
    struct stat about{};
    if (fstat(file, &about) < 0 || std::cmp_greater_equal(offset, about.st_size)) return false;
    bytes = std::min(bytes, static_cast<uint64_t>(about.st_size) - offset);
    if (scanned_.size() == kMaxRemembered) scanned_.clear();
    auto [known, is_new] = scanned_.try_emplace({about.st_dev, about.st_ino, offset, bytes}, true);
    if (!is_new) return known->second;
    if (const UniqueMapping code(bytes, PROT_READ, MAP_PRIVATE, file, offset); code)
        known->second = has_rseq_sections({code.data(), bytes});
    return known->second;
}

bool CpuNumbering::needs_real_numbers(const Image& image, std::span<const int> files) {
    auto has_own_signature = [](auto& thread) { return thread.rseq && thread.rseq_signature != kUsualSignature; };
    return std::ranges::any_of(image.threads, has_own_signature) ||
           std::ranges::any_of(image.regions, [&](const Region& region) {
               return region.file >= 0 && (region.prot & PROT_EXEC) &&
                      needs_real_numbers(files[static_cast<size_t>(region.file)], region.file_offset,
                                         region.end - region.start);
           });
}

std::optional<int64_t> CpuNumbering::answer(GuestThread& t, uint32_t nr, const CallArgs& args) const {
    if (nr == SYS_rseq) {
        RseqArea area{args[0], static_cast<uint32_t>(args[1]), static_cast<uint32_t>(args[3])};
        if (area.signature != kUsualSignature) return std::nullopt;
        return answer_rseq(t, area, static_cast<uint32_t>(args[2]));
    }
    const auto real = static_cast<uint32_t>(TaskStat(t.process->pid, t.tid)[TaskStat::last_cpu]);
    const auto cpu = within(t.affinity, real % homes_.cpus);
    auto& memory = t.process->memory;
    memory.through(t.tid);
    bool told =
        (!args[0] || write_object(memory, args[0], cpu)) && (!args[1] || write_object(memory, args[1], uint32_t{0}));
    return told ? 0 : -EFAULT;
}

void follow_scheduling(GuestThread& t, const SchedulingHere& here, const Scheduling& at_home) {
    auto& p = *t.process;
    t.affinity = at_home.cpus;
    here.apply(t.tid, at_home, p.folds_cpus);
    if (!p.folds_cpus || !p.vdsos.ours.start || here.folds_into_affinity(at_home)) return;
    // Our vDSO knows no thread's affinity. Without the node's function it makes the system call, which we answer.
    constexpr uint64_t kNoFunction = 0;
    const GuestAddr pointer(p.vdsos.ours.start + clock_in_vdso() + offsetof(omx_clock, getcpu));
    p.memory.through(t.tid);
    p.memory.write_forced(pointer, object_bytes(kNoFunction));
}

bool keep_rseq_unregistered(GuestThread& t, RseqArea area) {
    constexpr std::array<int32_t, 2> kRegistrationFailed{0, -2};  // cpu_id_start and cpu_id
    t.process->memory.through(t.tid);
    if (!write_object(t.process->memory, area.address, kRegistrationFailed)) return false;
    t.unregistered_rseq = area;
    return true;
}

}  // namespace omx
