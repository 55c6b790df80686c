#include "supervisor/base/slow_io/packed_output.h"

#include <sys/socket.h>

#include <array>

#include "loader/os/mount_kinds.h"
#include "protocol/transport/descriptor_message.h"

namespace omx {
namespace {

// Supervisors of different releases may pass these to each other, so the tag has a version.
struct PackedLabel {
    static constexpr std::array<char, 16> kTag{"omxsup-output-1"};
    std::array<char, 16> tag{};
    uint64_t device = 0, inode = 0;
};

}  // namespace

void pack_if_served(UniqueFd& output) {
    struct stat file{};
    // FUSE refuses the attributes to those who may not use the mount.
    if (!output || (cached_stat(output.get(), file) && !S_ISREG(file.st_mode))) return;
    std::array<int, 2> ends{};
    if (!MountView().of_descriptor(output.get()).is_served ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) < 0)
        return;
    UniqueFd sender(ends[0]), packed(ends[1]);
    const PackedLabel label{PackedLabel::kTag, file.st_dev, file.st_ino};
    if (send_message(sender.get(), std::as_bytes(std::span(&label, 1)), std::array{output.get()}))
        output = std::move(packed);
}

std::optional<FileId> packed_file(int output) {
    PackedLabel label;
    if (recv(output, &label, sizeof label, MSG_PEEK | MSG_DONTWAIT) != sizeof label || label.tag != PackedLabel::kTag)
        return std::nullopt;
    return FileId{label.device, label.inode};
}

int unpack_output(int output) {
    if (!packed_file(output)) return output;
    struct {
        size_t length = 0;
        int level = 0, type = 0, file = -1;
    } rights;
    static_assert(sizeof rights == CMSG_SPACE(sizeof(int)));
    msghdr header{.msg_control = &rights, .msg_controllen = sizeof rights};
    return recvmsg(output, &header, MSG_PEEK | MSG_DONTWAIT | MSG_CMSG_CLOEXEC) < 0 ? -1 : rights.file;
}

}  // namespace omx
