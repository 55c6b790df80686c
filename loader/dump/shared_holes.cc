#include "loader/dump/shared_holes.h"

#include <fmt/core.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/proc_fields.h"
#include "loader/procfs/maps.h"
#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

constexpr uint64_t kLeastSparseBytes = 256 << 10;
constexpr uint64_t kAnswerBytes = 64 << 10;  // Each byte stands for a page.
constexpr size_t kMostHoles = 1 << 20;

// Elsewhere, a page that is not in memory may be on a disk. Anonymous shared memory lies on the device of memfds.
std::vector<uint64_t> devices_in_memory() {
    std::vector<uint64_t> devices;
    struct stat facts{};
    const UniqueFd memfd(memfd_create("omxsup", MFD_CLOEXEC));
    if (memfd && fstat(memfd.get(), &facts) == 0) devices.push_back(facts.st_dev);
    struct statfs system{};
    if (statfs("/dev/shm", &system) == 0 && system.f_type == TMPFS_MAGIC && stat("/dev/shm", &facts) == 0)
        devices.push_back(facts.st_dev);
    return devices;
}

Ranges mappings_to_ask_about(HomeTid tid) {
    const auto devices = devices_in_memory();
    Ranges found;
    for (const auto& mapping : maps_of(tid))
        if (mapping.shared && mapping.end - mapping.start >= kLeastSparseBytes &&
            std::ranges::contains(devices, mapping.id().device))
            found.push_back({mapping.start, mapping.end});
    return found;
}

Ranges absent_pages(CallInjector& thread, const Ranges& mappings) {
    Ranges absent;
    Bytes is_resident;
    for (auto [start, end] : mappings)
        for (auto at = start; at < end && absent.size() < kMostHoles; at += kAnswerBytes * kPage) {
            is_resident.resize(std::min(kAnswerBytes, (end - at) / kPage));
            if (thread.call(SYS_mincore, at, is_resident.size() * kPage, thread.scratch()) != 0) break;
            thread.get_bytes(is_resident);
            for (uint64_t page = 0; page < is_resident.size(); page++)
                if ((is_resident[page] & std::byte{1}) == std::byte{0})
                    append(absent, {at + page * kPage, at + (page + 1) * kPage});
        }
    return absent;
}

Ranges without_swapped(HomeTid tid, Ranges mappings) {
    const auto smaps = "\n" + read_proc_file(fmt::format("/proc/{}/smaps", tid.value));
    size_t from = 0;
    std::erase_if(mappings, [&](AddressRange mapping) {
        from = smaps.find(fmt::format("\n{:08x}-{:08x} ", mapping.start, mapping.end), from);
        return from == std::string::npos || field_number(std::string_view(smaps).substr(from), "Swap") != 0;
    });
    return mappings;
}

// A page in swap looks absent too. The second question finds those that swapoff has brought back after the first.
Ranges holes_in(CallInjector& thread, const Ranges& mappings) {
    const auto absent = absent_pages(thread, mappings);
    if (absent.empty()) return {};
    const auto still_absent = absent_pages(thread, without_swapped(thread.tid(), mappings));
    return without(still_absent, without(still_absent, absent));
}

}  // namespace

bool may_have_holes(const Image& image) {
    return std::ranges::any_of(image.regions, [](const Region& region) {
        return region.kind == RegionKind::shared_anonymous && region.end - region.start >= kLeastSparseBytes;
    });
}

Ranges ask_for_holes(CallInjector& thread) {
    const auto mappings = mappings_to_ask_about(thread.tid());
    if (mappings.empty()) return {};
    const auto answers =
        thread.call(SYS_mmap, 0, kAnswerBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1);
    if (answers < 0) return {};
    const auto own_scratch = thread.scratch();
    thread.use_scratch(static_cast<uint64_t>(answers));
    auto holes = holes_in(thread, mappings);
    thread.use_scratch(own_scratch);
    thread.call(SYS_munmap, answers, kAnswerBytes);
    return thread.status() ? holes : Ranges();
}

}  // namespace omx
