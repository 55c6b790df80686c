#include "remote/files/delegation/descriptor_use.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/syscall.h>

#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/marshal_sizes.h"

namespace omx {
namespace {

bool is_among(uint64_t value, std::initializer_list<uint64_t> all) {
    return std::ranges::find(all, value) != all.end();
}

DescriptorUse::Kind kind_of_fcntl(uint32_t command) {
    using Kind = DescriptorUse::Kind;
    if (is_among(command, {F_DUPFD, F_DUPFD_CLOEXEC})) return Kind::replaces;
    bool is_harmless = is_among(
        command, {F_GETFD, F_SETFD, F_GETFL, F_GETLK, F_SETLK, F_SETLKW, F_OFD_GETLK, F_OFD_SETLK, F_OFD_SETLKW});
    return is_harmless ? Kind::none : Kind::changes;
}

DescriptorUse::Kind kind_of_ioctl(Effect effect) {
    bool is_harmless = effect == Effect::asks_terminal || effect == Effect::sets_close_on_exec;
    return is_harmless ? DescriptorUse::Kind::none : DescriptorUse::Kind::changes;
}

}  // namespace

DescriptorUse DescriptorUse::of(uint32_t nr, const CallArgs& args) {
    auto on = [&](Kind kind, size_t first = 0, std::optional<size_t> second = {}) {
        if (kind == Kind::none) return DescriptorUse();
        return DescriptorUse{kind, {static_cast<int>(args[first]), second ? static_cast<int>(args[*second]) : -1}};
    };
    if (auto transfer = FileTransfer::of(nr, args); transfer && nr != SYS_preadv2 && nr != SYS_pwritev2)
        return on(transfer->writes ? Kind::writes : Kind::reads);
    switch (nr) {
        case SYS_preadv2:
        case SYS_pwritev2:
        case SYS_lseek:
        case SYS_ftruncate:
        case SYS_fallocate:
        case SYS_fchown:
            return on(Kind::changes);
        case SYS_sendfile:
        case SYS_tee:
            return on(Kind::changes, 0, 1);
        case SYS_splice:
        case SYS_copy_file_range:
            return on(Kind::changes, 0, 2);
        case SYS_epoll_ctl:
            return on(Kind::changes, 2);
        case SYS_ioctl:
            return on(kind_of_ioctl(effect_of_ioctl(args)));
        case SYS_fcntl:
            return on(kind_of_fcntl(static_cast<uint32_t>(args[1])));
        case SYS_close:
        case SYS_dup:
            return on(Kind::replaces);
        case SYS_dup2:
        case SYS_dup3:
            return on(Kind::replaces, 0, 1);
        case SYS_poll:
        case SYS_ppoll:
        case SYS_select:
        case SYS_pselect6:
            return {Kind::polls};
        case SYS_clone:
            return {args[0] & CLONE_THREAD ? Kind::none : Kind::replaces_all};
        case SYS_close_range:
        case SYS_execve:
        case SYS_execveat:
        case SYS_sendmsg:
        case SYS_sendmmsg:
        case SYS_unshare:
            return {Kind::replaces_all};
        case SYS_setrlimit:
            return {args[0] == RLIMIT_FSIZE ? Kind::replaces_all : Kind::none};
        case SYS_prlimit64:
            return {args[1] == RLIMIT_FSIZE && args[2] ? Kind::affects_job : Kind::none};
        case SYS_pidfd_getfd:
            return {Kind::affects_job};
        default:
            return {changed_by(nr) == Changes::rights ? Kind::replaces_all : Kind::none};
    }
}

void CallsInFlight::add(Guests& guests, const GuestProcess& process, int fd, const GuestThread* except) {
    for (pid_t tid : process.threads) {
        auto* thread = guests.thread(HomeTid(tid));
        if (thread == except || !thread->call.is_pending()) continue;
        auto use = DescriptorUse::of(thread->call.current().nr, thread->call.current().args);
        if (!use.concerns(fd)) continue;
        ++(use.kind == DescriptorUse::Kind::reads    ? reads
           : use.kind == DescriptorUse::Kind::writes ? writes
           : use.kind == DescriptorUse::Kind::polls  ? polls
                                                     : others);
        if (use.kind != DescriptorUse::Kind::writes) continue;
        auto transfer = GuestTransfer::of(*thread, thread->call.current());
        written_bytes += transfer ? transfer->bytes : delegation::kMaxTransferBytes;
    }
}

std::optional<GuestTransfer> GuestTransfer::of(GuestThread& thread, const GuestCall& call, uint32_t max_bytes) {
    auto kind = FileTransfer::of(call.nr, call.args);
    if (!kind || !DescriptorUse::of(call.nr, call.args).transfers() || kind->offset > uint64_t{INT64_MAX / 2})
        return std::nullopt;
    auto& memory = thread.process->memory;
    memory.through(thread.tid);
    GuestTransfer transfer{.writes = kind->writes,
                           .buffers = LongTransfer::buffers_of(call.args, kind->has_vectors, memory)};
    if (kind->offset) transfer.offset = static_cast<int64_t>(*kind->offset);
    for (auto [at, bytes] : transfer.buffers) {
        if (bytes > max_bytes - transfer.bytes || (bytes && !marshal::user_range(at, bytes))) return std::nullopt;
        transfer.bytes += static_cast<uint32_t>(bytes);
    }
    if (transfer.bytes == 0) return std::nullopt;
    return transfer;
}

GuestTransfer GuestTransfer::take_front(uint32_t max_bytes) {
    GuestTransfer front{.writes = writes};
    for (auto& [at, length] : buffers) {
        auto taken = static_cast<uint32_t>(std::min<uint64_t>(length, max_bytes - front.bytes));
        if (taken) front.buffers.push_back({at, taken});
        at += taken, length -= taken, front.bytes += taken;
    }
    bytes -= front.bytes;
    return front;
}

bool GuestTransfer::gather(GuestThread& thread, Bytes& data) const {
    auto& memory = thread.process->memory;
    memory.through(thread.tid);
    data.resize(bytes);
    std::span rest(data);
    for (auto [at, length] : buffers) {
        if (length && memory.read(GuestAddr(at), rest.first(length)) != length) return false;
        rest = rest.subspan(length);
    }
    return true;
}

bool GuestTransfer::scatter(GuestThread& thread, std::span<const View> pieces) const {
    auto& memory = thread.process->memory;
    memory.through(thread.tid);
    auto buffer = buffers.begin();
    uint64_t filled = 0;
    for (auto piece : pieces)
        while (!piece.empty()) {
            while (filled == buffer->bytes) ++buffer, filled = 0;
            auto part = piece.first(std::min<uint64_t>(piece.size(), buffer->bytes - filled));
            if (memory.write(GuestAddr(buffer->at + filled), part) != part.size()) return false;
            filled += part.size();
            piece = piece.subspan(part.size());
        }
    return true;
}

}  // namespace omx
