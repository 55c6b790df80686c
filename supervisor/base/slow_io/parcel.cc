#include "supervisor/base/slow_io/parcel.h"

#include <sys/mman.h>
#include <unistd.h>

#include "supervisor/base/slow_io/served_file.h"

namespace omx {
namespace {

constexpr std::string_view kParcelFailure = "its state cannot be passed to the next supervisor";

bool send_in_batches(std::span<const int> files, const auto& send) {
    for (size_t at = 0; at < files.size(); at += kDescriptorsInMessage)
        if (!send(files.subspan(at, std::min(kDescriptorsInMessage, files.size() - at)))) return false;
    return true;
}

bool receive_at_least(int socket, size_t count, std::vector<UniqueFd>& files) {
    while (files.size() < count)
        if (!receive_rights(socket, files)) return false;
    return true;
}

}  // namespace

int64_t Parcel::add_file(const UniqueFd& file) {
    if (!file) return 0;
    outgoing_.push_back(file.get());
    return std::ssize(outgoing_);
}

int64_t Parcel::add_file(const SharedFile& file) {
    if (!file) return 0;
    bool is_served = ServedFile::behind(file->get()) != nullptr;
    (is_served ? served_ : held_).push_back(file);
    return is_served ? -std::ssize(served_) : add_file(*file);
}

void Parcel::take_file(int64_t position, UniqueFd& file) {
    file = position ? std::move(incoming_.at(position - 1)) : UniqueFd();
}

void Parcel::take_file(int64_t position, SharedFile& file) {
    if (position > 0)
        file = std::make_shared<UniqueFd>(std::move(incoming_.at(position - 1)));
    else
        file = position ? served_.at(-position - 1) : nullptr;
}

// The values travel in a memfd, because they may be more than a socket holds.
Status Parcel::send(int socket) const {
    std::vector<MountKind> mounts;
    std::vector<int> paths;
    for (const auto& file : served_) {
        mounts.push_back(ServedFile::behind(file->get())->mount());
        paths.push_back(file->get());
    }
    Parcel whole;
    whole.put(outgoing_.size(), mounts, bytes_);
    const UniqueFd memory(memfd_create("parcel", MFD_CLOEXEC));
    bool is_sent = memory &&
                   write(memory.get(), whole.bytes_.data(), whole.bytes_.size()) == std::ssize(whole.bytes_) &&
                   send_rights(socket, std::array{memory.get()}) &&
                   send_in_batches(outgoing_, [&](auto some) { return send_rights(socket, some); }) &&
                   send_in_batches(paths, [&](auto some) { return ServedFile::send(socket, some).has_value(); });
    return is_sent ? Status() : fail_errno(kParcelFailure);
}

Result<Parcel> Parcel::receive(int socket) {
    auto failure = fail(fmt::format("{}, which may lack descriptors (ulimit -Hn)", kParcelFailure));
    std::vector<UniqueFd> memory;
    if (!receive_at_least(socket, 1, memory)) return failure;
    Bytes all(static_cast<size_t>(std::max<off_t>(lseek(memory[0].get(), 0, SEEK_END), 0)));
    if (pread(memory[0].get(), all.data(), all.size(), 0) != std::ssize(all)) return failure;
    Parcel parcel;
    size_t count = 0;
    std::vector<MountKind> mounts;
    Parcel(std::move(all)).get(count, mounts, parcel.bytes_);
    if (!receive_at_least(socket, count, parcel.incoming_)) return failure;
    for (const auto& file : ServedFile::receive(socket, mounts)) parcel.served_.push_back(file->path());
    if (parcel.served_.size() != mounts.size()) return failure;
    return parcel;
}

}  // namespace omx
