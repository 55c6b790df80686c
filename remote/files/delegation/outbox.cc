#include "remote/files/delegation/outbox.h"

namespace omx {

using namespace delegation;

void DelegationOutbox::add(const delegation::FromNode& message) {
    codec::append(body_, message);
    last_write_ = {};
}

void DelegationOutbox::add_write(const Write& write) {
    settle_offset(write.id);
    if (last_write_.id == write.id && last_write_.next_offset == write.offset) {
        body_.insert(body_.end(), write.data.begin(), write.data.end());
        auto length = static_cast<uint32_t>(body_.size() - last_write_.data_at);
        std::memcpy(&body_[last_write_.data_at - sizeof length], &length, sizeof length);
    } else {
        add(write);
        last_write_ = {write.id, write.offset, body_.size() - write.data.size()};
    }
    if (write.offset != kAtFileOffset) last_write_.next_offset += std::ssize(write.data);
}

void DelegationOutbox::add_return(Id id) {
    settle_offset(id);
    add(Return{id});
}

void DelegationOutbox::settle_offset(Id id) {
    if (auto seek = seeks_.extract(id); seek && seek.mapped()) add(Seek{id, seek.mapped()});
}

void DelegationOutbox::send_soon() {
    constexpr std::chrono::milliseconds kDelay{1};
    constexpr size_t kEnoughBytes = 60 << 10;
    if (body_.empty()) return;
    auto now = std::chrono::steady_clock::now();
    bool was_idle = std::exchange(busy_until_, now + kDelay) < now;
    if (was_idle || body_.size() >= kEnoughBytes || (!delay_.is_set() && !delay_.ring_in(kDelay))) send_now();
}

Bytes DelegationOutbox::take() {
    while (!seeks_.empty()) settle_offset(seeks_.begin()->first);
    last_write_ = {};
    return std::exchange(body_, {});
}

}  // namespace omx
