#include "remote/files/delegation/direct_access.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include "loader/procfs/mapped_file_id.h"
#include "protocol/base/clocks.h"
#include "protocol/base/waiting.h"
#include "protocol/files/requests.h"
#include "protocol/transport/pass_socket.h"

namespace omx {
namespace {

constexpr uint32_t kMaxCallBytes = 0x7ffff000;

std::optional<GuestTransfer> allowed_transfer(const Delegation& file, GuestThread& thread, const GuestCall& call) {
    auto transfer = GuestTransfer::of(thread, call, kMaxCallBytes);
    return transfer && (transfer->writes ? file.terms.writes : file.terms.reads) ? transfer : std::nullopt;
}

// The mount has its own numbers for the device, the inode and the owner.
CallOutcome stat_here(const Delegation& file, GuestThread& thread, const GuestCall& call) {
    auto& memory = thread.process->memory;
    memory.through(thread.tid);
    struct stat facts{};
    char path = 0;
    if (call.nr == SYS_newfstatat &&
        (call.args[3] != AT_EMPTY_PATH || !read_object(memory, call.args[1], path) || path))
        return {};
    if (fstat(file.direct->file.get(), &facts) < 0) return {};
    facts.st_dev = file.terms.device, facts.st_ino = file.terms.inode, facts.st_uid = file.terms.uid,
    facts.st_gid = file.terms.gid;
    return write_object(memory, call.args[call.nr == SYS_fstat ? 1 : 2], facts) ? CallOutcome::done(0) : CallOutcome();
}

}  // namespace

bool DirectFile::is_revoked() const { return has_hung_up(tie.get()); }

WriteLease::Time WriteLease::now() { return read_clock(CLOCK_BOOTTIME); }

void WriteLease::renew(Time asked) { until_ = std::max(until_, asked + files::kDirectWriteLease); }

std::shared_ptr<const DirectFile> DirectAccess::open(View handle) const {
    constexpr int kPatienceMs = 1000;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return nullptr;
    UniqueFd ours(ends[0]);
    pollfd answer{ours.get(), POLLIN, 0};
    bool has_asked = pass_socket(file_server_, UniqueFd(ends[1]).get(), Reader(handle).get<uint64_t>()).has_value();
    auto file = has_asked && poll(&answer, 1, kPatienceMs) == 1 ? take_socket(ours.get()).socket : UniqueFd();
    return file ? std::make_shared<const DirectFile>(std::move(file), std::move(ours)) : nullptr;
}

void DirectAccess::set_offset(Delegation& file, int64_t offset) {
    if (file.has_offset()) outbox_.add_seek(file.id, offset - std::exchange(file.terms.offset, offset));
}

CallOutcome DirectAccess::serve(Delegation& file, GuestThread& thread, const GuestCall& call) {
    int fd = file.direct->file.get();
    if (call.nr == SYS_fstat || call.nr == SYS_newfstatat) return stat_here(file, thread, call);
    if (call.nr == SYS_lseek) {
        if (!file.has_offset() || lseek(fd, file.terms.offset, SEEK_SET) < 0) return {};
        auto offset = lseek(fd, static_cast<off_t>(call.args[1]), static_cast<int>(call.args[2]));
        if (offset < 0) return {};
        return set_offset(file, offset), CallOutcome::done(offset);
    }
    auto asked = allowed_transfer(file, thread, call);
    if (!asked) return {};
    bool appends = asked->writes && file.terms.appends;
    int64_t offset = asked->offset.value_or(file.terms.offset);
    if (offset < 0 && !appends) return {};
    if (asked->writes && !lease_.holds()) return CallOutcome::wait();
    auto result = transfer(fd, thread, call, appends ? -1 : offset);
    if (result == -EFAULT) return {};  // The buffer may lie in a part of a file that has yet to be fetched.
    if (result > 0 && !asked->offset) set_offset(file, appends ? lseek(fd, 0, SEEK_CUR) : offset + result);
    count(file, result);
    return CallOutcome::done(result);
}

// Reserved bytes read as zeroes until they are written. So the lines of a shared log go through home, in one step.
uint32_t DirectAccess::bytes_to_reserve(const Delegation& file, GuestThread& thread, const GuestCall& call) {
    constexpr uint32_t kMinWriteBytes = 4096;
    auto asked = file.has_offset() ? std::nullopt : allowed_transfer(file, thread, call);
    if (!asked || asked->offset) return 0;
    return asked->writes && (file.terms.appends || asked->bytes < kMinWriteBytes) ? 0 : asked->bytes;
}

// A short writev is one write, so that what is appended stays in one piece.
int64_t DirectAccess::transfer(int file, GuestThread& thread, const GuestCall& call, int64_t offset) {
    auto whole = GuestTransfer::of(thread, call, kMaxCallBytes);
    if (!whole) return -EFAULT;
    int64_t done = 0;
    while (whole->bytes) {
        auto part = whole->take_front(delegation::kMaxTransferBytes);
        buffer_.resize(part.bytes);
        if (part.writes && !part.gather(thread, buffer_)) return done ? done : -EFAULT;
        iovec data{buffer_.data(), buffer_.size()};
        auto bytes = !part.writes ? preadv(file, &data, 1, offset + done)
                     : offset < 0 ? pwritev2(file, &data, 1, -1, RWF_APPEND)
                                  : pwritev(file, &data, 1, offset + done);
        if (bytes < 0) return done ? done : -errno;
        auto got = View(buffer_).first(static_cast<size_t>(bytes));
        if (!part.writes && !part.scatter(thread, {&got, 1})) return done ? done : -EFAULT;
        done += bytes;
        if (got.size() < part.bytes) break;
    }
    return done;
}

void DirectAccess::count(Delegation& file, int64_t bytes) {
    constexpr int64_t kReportedBytes = 4 << 20;
    file.direct_bytes += std::max<int64_t>(bytes, 0);
    if (file.direct_bytes < kReportedBytes) return;
    outbox_.add(delegation::DirectBytes{file.id, std::exchange(file.direct_bytes, 0)});
    outbox_.send_now();
}

// A guest's mapping is known only by its numbers in /proc/PID/maps, which two files of an export may share.
bool DirectAccess::note_mapped(int file, const FileKey& key) {
    auto mapping = own_mapping_of(file);
    if (!mapping) return false;
    auto& known = mapped_.try_emplace(mapping->id(), key).first->second;
    if (known.device != key.device || known.inode != key.inode) return false;
    known = key;
    return true;
}

const FileKey* DirectAccess::mapped_file(FileId id) const {
    auto found = mapped_.find(id);
    return found == mapped_.end() ? nullptr : &found->second;
}

}  // namespace omx
