#include "supervisor/checkpoints/families/family_stores.h"

#include <fcntl.h>

#include <sstream>

#include "loader/os/mount_kinds.h"
#include "supervisor/links/group/supervisor_group.h"

namespace omx {
namespace {

std::string identity_of(int file) {
    struct stat facts{};
    return cached_stat(file, facts) ? fmt::format("{:x}:{:x}", facts.st_dev, facts.st_ino) : "none";
}

// The number may stand for one of the job's files by now, which must not be opened.
UniqueFd open_listed(pid_t owner, int number, const std::string& identity) {
    UniqueFd path(open(fmt::format("/proc/{}/fd/{}", owner, number).c_str(), O_PATH | O_CLOEXEC));
    struct stat facts{};
    if (!path || identity_of(path.get()) != identity || !cached_stat(path.get(), facts) || facts.st_nlink > 0)
        return {};
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", path.get()).c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
}

}  // namespace

std::shared_ptr<FamilyStore> FamilyStores::find(uint64_t lineage, uint64_t shared_bytes) {
    auto suits = [&](const FamilyStore& store) {
        return store.lineage() == lineage && store.has_room_for(shared_bytes);
    };
    for (const auto& each : stores_)
        if (auto store = each.lock(); store && suits(*store)) return store;
    for (const auto& row : group_.rows()) {
        std::istringstream words(row.is_running() ? row.family_stores.get() : "");
        uint64_t listed = 0;
        int pages_number = 0, index_number = 0;
        for (std::string pages_id, index_id; words >> listed >> pages_number >> pages_id >> index_number >> index_id;) {
            if (listed != lineage) continue;
            auto pages = open_listed(row.pid, pages_number, pages_id);
            auto store = std::make_shared<FamilyStore>(std::move(pages), open_listed(row.pid, index_number, index_id));
            if (store->map_index() && suits(*store)) return add(store), store;
        }
    }
    return nullptr;
}

void FamilyStores::add(const std::shared_ptr<FamilyStore>& store) {
    stores_.insert(stores_.begin(), store);
    has_news_ = true;
    publish();
}

void FamilyStores::publish() {
    has_news_ |= std::erase_if(stores_, [](const auto& each) { return each.expired(); }) > 0;
    if (!has_news_ || group_.rows().empty()) return;
    std::string list;
    for (const auto& each : stores_) {
        auto store = each.lock();
        list += fmt::format("{} {} {} {} {}\n", store->lineage(), store->pages_fd(), identity_of(store->pages_fd()),
                            store->index_fd(), identity_of(store->index_fd()));
    }
    group_.rows()[group_.id()].family_stores.set(list);
    has_news_ = false;
}

uint64_t FamilyStores::added_bytes() const {
    uint64_t bytes = 0;
    for (const auto& each : stores_)
        if (auto store = each.lock()) bytes += store->added_bytes();
    return bytes;
}

}  // namespace omx
