#include "supervisor/base/slow_io/parcel.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cstring>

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

void Parcel::put_raw(const void* from, size_t bytes) { Writer(bytes_).raw(from, bytes); }

void Parcel::get_raw(void* to, size_t bytes) {
    OMX_CHECK(bytes <= bytes_.size() - read_, "taking more out of a parcel than was put in");
    std::copy_n(bytes_.data() + read_, bytes, static_cast<std::byte*>(to));
    read_ += bytes;
}

void Parcel::put_one(const Bytes& bytes) {
    put(bytes.size());
    put_raw(bytes.data(), bytes.size());
}

void Parcel::get_one(Bytes& bytes) {
    bytes.resize(take<size_t>());
    get_raw(bytes.data(), bytes.size());
}

// A file is written as its position from 1, and 0 stands for none.
void Parcel::put_one(const UniqueFd& file) {
    if (file) outgoing_.push_back(file.get());
    put(file ? outgoing_.size() : 0);
}

void Parcel::get_one(UniqueFd& file) {
    auto position = take<size_t>();
    file = position ? std::move(incoming_.at(position - 1)) : UniqueFd();
}

void Parcel::put_one(const SharedFile& file) {
    bool is_served = file && ServedFile::behind(file->get());
    (is_served ? served_ : held_).push_back(file);
    put(is_served ? served_.size() : 0);
    if (!is_served) file ? put(*file) : put(UniqueFd());
}

void Parcel::get_one(SharedFile& file) {
    if (auto position = take<size_t>()) return void(file = served_.at(position - 1));
    auto own = take<UniqueFd>();
    file = own ? std::make_shared<UniqueFd>(std::move(own)) : nullptr;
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
