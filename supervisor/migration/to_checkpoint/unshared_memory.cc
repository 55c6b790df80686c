#include "supervisor/migration/to_checkpoint/unshared_memory.h"

#include <random>

#include "loader/os/process_locks.h"
#include "supervisor/process/open_files/file_holders.h"
#include "supervisor/process/open_files/shared_files.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

// Only guests of this link use a file of SharedFiles. Without a name or a descriptor, only a fork can pass it on.
bool is_out_of_reach(const SharedFiles::File& file, HomePid owner, const ProcessTable& table) {
    struct stat facts{};
    if (file.large_bytes || file.over || file.users != std::set{owner} || fstat(file.fd.get(), &facts) < 0 ||
        facts.st_nlink > 0)
        return false;
    auto unanswered = unanswered_questions();
    bool is_unheld = std::ranges::none_of(table.processes(), [&](const auto& each) {
        const auto& threads = each.second->threads;
        auto live = std::ranges::find_if(threads, [](const auto& thread) { return !thread.second->call.has_ended(); });
        return live != threads.end() && has_descriptor_of(live->first, file.fd.get());
    });
    return is_unheld && unanswered_questions() == unanswered;
}

// Home joins the arriving memory that has one inode number, and this must be joined with none.
FileKey key_for_new_memory() {
    static std::mt19937_64 random(std::random_device{}());
    return {.inode = random() | uint64_t{1} << 63};
}

}  // namespace

Status adopt_unshared_memory(Image& image, SharedFiles& shared, const ProcessTable& table, bool is_alone) {
    constexpr uint64_t kMostSharedBytes = 512 << 10;  // Each checkpoint reads all of it, also where it has no pages.
    std::map<int32_t, const SharedFiles::File*> adopted;
    for (int32_t index = 0; const auto& key : image.files) {
        const auto* file = shared.find(key.handle);
        auto is_plain = [&](const Region& each) {
            return each.file != index || (each.kind == RegionKind::shared_file && !(each.traits & trait::locked));
        };
        // mremap could reach a part that is not mapped.
        auto is_whole = [&](const Region& each) {
            return each.file == index && each.file_offset == 0 && each.end - each.start >= file->twin.size();
        };
        if (file && file->inode == key.inode && std::ranges::any_of(image.regions, is_whole) &&
            image.contents.empty() && std::ranges::all_of(image.regions, is_plain) &&
            is_out_of_reach(*file, image.pid, table))
            adopted[index] = file;
        index++;
    }
    uint64_t bytes = 0, adopted_bytes = 0;
    for (const auto& region : image.regions) {
        if (region.kind == RegionKind::shared_anonymous) bytes += region.end - region.start;
        if (adopted.contains(region.file)) adopted_bytes += adopted.at(region.file)->twin.size();
    }
    if (bytes && !is_alone) return fail("it has shared memory");
    if (bytes + adopted_bytes > kMostSharedBytes) return fail("it has shared memory beyond 512 KiB");
    image.storage.reserve(image.storage.size() + adopted_bytes);  // The contents point into it.
    for (auto& region : image.regions) {
        if (auto found = adopted.find(region.file); found != adopted.end()) {
            region.kind = RegionKind::shared_anonymous;
            auto content = found->second->twin.bytes();
            content = content.subspan(std::min(content.size(), region.file_offset));
            content = content.first(std::min(content.size(), region.end - region.start));
            image.storage.insert(image.storage.end(), content.begin(), content.end());
            if (!content.empty()) image.contents.push_back({region.start, View(image.storage).last(content.size())});
        }
        if (region.kind == RegionKind::shared_anonymous)
            image.files.at(static_cast<size_t>(region.file)) = key_for_new_memory();
    }
    return {};
}

}  // namespace omx
