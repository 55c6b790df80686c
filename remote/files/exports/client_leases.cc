#include "remote/files/exports/client_leases.h"

namespace omx {

std::shared_ptr<ClientFiles> ClientLeases::attach(const Client& client) {
    std::lock_guard guard(mutex_);
    auto& lease = leases_[client];
    auto files = lease.files.lock();
    if (!files) lease.files = files = std::make_shared<ClientFiles>(sharing_, ++last_number_);
    return files;
}

void ClientLeases::keep(const Client& client, Clock::time_point until) {
    std::lock_guard guard(mutex_);
    auto& lease = leases_[client];
    lease.kept = lease.files.lock();
    lease.until = until;
}

void ClientLeases::expire(Clock::time_point now) {
    std::lock_guard guard(mutex_);
    for (auto& [client, lease] : leases_)
        if (lease.until <= now) lease.kept.reset();
    std::erase_if(leases_, [](auto& each) { return each.second.files.expired(); });
}

bool ClientLeases::empty() {
    std::lock_guard guard(mutex_);
    return leases_.empty();
}

UniqueFd ClientLeases::open_for_worker(uint64_t handle, int tie) {
    std::lock_guard guard(mutex_);
    for (const auto& [client, lease] : leases_)
        if (auto files = lease.files.lock(); files && files->find(handle)) return files->open_for_worker(handle, tie);
    return {};
}

}  // namespace omx
