#include "supervisor/files/mappings/large_mappings.h"

#include "supervisor/base/os/bus_guard.h"

namespace omx {

using namespace mapping;

namespace {

constexpr const char* kNoSense = "the node sent a mapping frame that makes no sense";

bool is_zero(View data) {
    return data[0] == std::byte{0} && std::memcmp(data.data(), data.data() + 1, data.size() - 1) == 0;
}

}  // namespace

Status LargeMappings::apply(const Fill& fill) {
    constexpr uint64_t kPieceBytes = 1 << 20, kMaxSkippedBytes = 64 << 20;
    auto* file = shared_.find(fill.handle);
    if (!file || fill.offset >= file->large_bytes) return fail(kNoSense);
    Filling content{fill.handle, fill.offset};
    uint64_t left = file->large_bytes - fill.offset;
    while (content.data.empty() && content.zeroes < std::min(left, kMaxSkippedBytes)) {
        data_.resize(std::min(kPieceBytes, left - content.zeroes));
        auto offset = static_cast<off_t>(fill.offset + content.zeroes);
        if (pread(file->fd.get(), data_.data(), data_.size(), offset) != std::ssize(data_)) {
            shared_.recall(*file, link_, "a file that it maps shared can't be read");
            content.zeroes = left;
        } else if (is_zero(data_)) {
            content.zeroes += data_.size();
        } else {
            content.data = data_;
        }
    }
    link_.send(FrameType::mapping, 0, to_bytes(mapping::FromHome(content)), Link::Priority::bulk);
    return {};
}

Status LargeMappings::apply(const Stores& stores) {
    auto* file = shared_.find(stores.handle);
    if (!file || !file->writable || !file->large_bytes || !stores.fits(file->large_bytes)) return fail(kNoSense);
    if (file->is_abandoned()) return {};
    OMX_TRY(SharedFiles::may_store(*file));
    shared_.check_large(*file, link_);
    bool is_stored = touch_mapped([&] { stores.apply_to(file->memory + stores.offset); });
    SharedFiles::note_time(*file);
    return is_stored ? Status() : SharedFiles::store_failed(*file, stores.offset + stores.data.size());
}

}  // namespace omx
