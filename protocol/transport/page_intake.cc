#include "protocol/transport/page_intake.h"
#include "protocol/base/allowance.h"
#include "protocol/transport/link.h"
#include <array>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <unistd.h>

namespace omx {

namespace {
using Piece = std::array<std::byte, 64 << 10>;     // of what is copied after all
}

PageIntake::PageIntake(UniqueFd reading, UniqueFd writing, Process process)
    : ticket_(Allowance::of_large_pipes().take()), reading_(std::move(reading)), writing_(std::move(writing)), process_(std::move(process)) {
    // Refused to who has many big ones. With a small one the switches of the CPU would cost more than the copy.
    open_ = ticket_ && fcntl(writing_.get(), F_SETPIPE_SZ, PagePipe::kMostBytes) > 0;
}

void PageIntake::go_to(uint64_t address) {
    if (address == address_ + bytes_) return;
    flush();
    address_ = address;
}

// EAGAIN is said of a full pipe as of an empty socket: then there is time to empty it, too.
ssize_t PageIntake::receive(Channel& channel, size_t most) {
    while (open_) {
        auto got = channel.receive_into(writing_.get(), most);
        if (got > 0) bytes_ += static_cast<size_t>(got);
        if (got == -EOPNOTSUPP) break;
        if (got != -EAGAIN || bytes_ == 0) return got;
        flush();
    }
    Piece piece;
    auto got = channel.receive(piece.data(), std::min(most, piece.size()));
    if (got > 0) put(View(piece).first(static_cast<size_t>(got)));
    return got;
}

void PageIntake::put(View data) {
    if (data.empty()) return;
    flush();
    whole_ &= process_.write(std::exchange(address_, address_ + data.size()), data);
}

// A read of a pipe is never interleaved with another one (its mutex, fs/pipe.c): whatever the process has done, or does too late,
// what we find in there is the end of it. It isn't written to again then.
void PageIntake::flush() {
    if (bytes_ == 0) return;
    open_ = open_ && process_.reads(address_, bytes_);
    address_ += bytes_;
    size_t most = std::exchange(bytes_, 0);
    int unread = 0;
    if (ioctl(reading_.get(), FIONREAD, &unread) == 0 && unread == 0) return;
    Bytes rest(most);
    auto got = read(reading_.get(), rest.data(), most);
    rest.resize(got > 0 ? static_cast<size_t>(got) : 0);
    whole_ &= rest.empty() || process_.write(address_ - rest.size(), View(rest));
}

}  // namespace omx
