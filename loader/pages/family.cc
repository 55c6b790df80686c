#include "loader/pages/family.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <random>
#include <sstream>

#include "loader/image/image_check.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/pages/page_digests.h"
#include "loader/procfs/maps.h"
#include "loader/procfs/page_map.h"
#include "loader/procfs/proc_files.h"

namespace omx {
namespace {

constexpr uint64_t kLeastFamilyBytes = 8 << 20;

// In pagemap the kernel's page of zeroes looks shared too. In this file it does not.
bool has_relatives(HomePid pid) {
    auto text = read_unless_locked(HomeTid(pid.value), "smaps_rollup");
    auto bytes = [&](std::string_view name) -> uint64_t {
        auto at = text.find(name);
        return at == std::string::npos ? 0 : std::strtoull(&text[at + name.size()], nullptr, 10) << 10;
    };
    return bytes("\nAnonymous:") >= bytes("\nPss_Anon:") + kLeastFamilyBytes / 2;
}

// Staged regions never merge again, so mremap would fail for a mapping that mprotect has split for a while. An
// inaccessible neighbour does not count, because that is mostly the guard page of a thread's stack.
Ranges split_mappings(HomePid pid) {
    auto maps = maps_of(pid);
    auto is_plain = [](const MapsEntry& each) { return !each.shared && !each.inode && each.prot; };
    Ranges split;
    for (size_t i = 1; i < maps.size(); i++) {
        const auto &low = maps[i - 1], &high = maps[i];
        if (low.end == high.start && is_plain(low) && is_plain(high) && low.prot != high.prot &&
            low.path == high.path && !((low.prot | high.prot) & PROT_EXEC))
            split.push_back({low.start, high.end});
    }
    return united({}, std::move(split));
}

}  // namespace

// The kernel chooses these addresses at random in each exec.
uint64_t lineage_of(HomePid pid) {
    auto layout = parse_stat(read_unless_locked(HomeTid(pid.value), "stat"));
    if (!layout || !layout->start_stack) return 0;
    uint64_t mixed = 0;
    for (auto address : {layout->start_stack, layout->start_brk, layout->end_code})
        mixed = (std::rotl(mixed, 29) ^ address) * 0x9e3779b97f4a7c15;
    return mixed | 1;
}

Ranges shared_pages(HomePid pid, const Ranges& ranges) {
    if (ranges.empty()) return {};
    PageMap pages(HomeTid(pid.value));
    return pages.select(pages.existing(ranges).value_or(Ranges()), is_shared_page).value_or(Ranges());
}

Ranges lazily_freed(HomePid pid) {
    constexpr std::string_view kField = "LazyFree:";
    std::istringstream lines(read_unless_locked(HomeTid(pid.value), "smaps"));
    Ranges lazy;
    AddressRange mapping{};
    bool has_field = false;
    for (std::string line; std::getline(lines, line);) {
        char* rest = nullptr;
        if (uint64_t start = std::strtoull(line.c_str(), &rest, 16); *rest == '-')
            mapping = {start, std::strtoull(rest + 1, nullptr, 16)};
        if (!line.starts_with(kField)) continue;
        has_field = true;
        if (std::strtoull(&line[kField.size()], nullptr, 10) > 0) append(lazy, mapping);
    }
    return has_field ? lazy : Ranges{{0, UINT64_MAX}};
}

Family family_of(HomePid pid, std::span<const Room> rooms) {
    constexpr uint64_t kLeastShareOneIn = 8;
    if (rooms.empty() || !has_relatives(pid)) return {};
    static const auto seed = new_digest_seed();
    Family family{.lineage = lineage_of(pid), .seed = seed};
    PageMap pages(HomeTid(pid.value));
    auto split = split_mappings(pid);
    uint64_t bytes = 0;
    for (const auto& room : rooms) {
        if (overlaps(split, room.range)) continue;
        auto present = pages.existing({room.range}).value_or(Ranges());
        auto shared = pages.select(present, is_shared_page).value_or(Ranges());
        if (bytes_of(shared) <= bytes_of(present) / kLeastShareOneIn) continue;
        family.rooms.push_back(room.range);
        bytes += bytes_of(shared);
    }
    return family.lineage && bytes >= kLeastFamilyBytes ? family : Family();
}

SharingSample sample_sharing(HomePid pid, const Ranges& ranges) {
    constexpr uint64_t kSamples = 64;
    PageMap pages(HomeTid(pid.value));
    // A fixed stride could coincide with the program's own.
    static std::minstd_rand random(static_cast<unsigned>(getpid()));
    uint64_t mean_step = std::max<uint64_t>(1, bytes_of(ranges) / kPage / kSamples), offset = 0;
    SharingSample sample;
    for (auto [start, end] : ranges) {
        for (; offset < end - start; offset += (mean_step / 2 + 1 + random() % mean_step) * kPage) {
            auto word = pages.word_at(start + offset);
            if (!word) return {};
            sample.present += is_own_page(*word);
            sample.shared += is_shared_page(*word);
        }
        offset -= end - start;
    }
    return sample;
}

uint64_t estimate_shared_bytes(HomePid pid) {
    uint64_t bytes = TaskStatus(pid).number("RssAnon").value_or(0) << 10;
    if (bytes < kLeastFamilyBytes) return 0;
    Ranges anonymous;
    for (const auto& mapping : maps_of(pid))
        if (!mapping.shared && !mapping.inode && mapping.prot && mapping.end <= kUserEnd)
            append(anonymous, {mapping.start, mapping.end});
    auto [present, shared] = sample_sharing(pid, anonymous);
    return present ? bytes / present * shared : 0;
}

}  // namespace omx
