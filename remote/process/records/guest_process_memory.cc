#include "remote/process/records/guest_process_memory.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/kernel_abi.h"
#include <algorithm>
#include <climits>
#include <ranges>
#include <fcntl.h>
#include <fmt/core.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>

namespace omx {
namespace {

constexpr uint64_t kUserEnd = 1ull << 47;

// process_vm_readv and writev move nothing of an iovec element whose first page fails, but may also stop in the middle
// of one element: they go page by page and report what was moved before.
template <class Call> size_t moved(Call call, HomeTid tid, void* ours, uint64_t theirs, size_t bytes) {
    if (bytes == 0 || theirs >= kUserEnd) return 0;
    bytes = std::min<uint64_t>(bytes, kUserEnd - theirs);
    iovec local{ours, bytes}, remote{reinterpret_cast<void*>(theirs), bytes};
    auto n = call(tid.value, &local, 1, &remote, 1, 0);
    return n > 0 ? static_cast<size_t>(n) : 0;
}

}  // namespace

size_t ProcessMemory::read(GuestAddr from, std::span<std::byte> out) {
    auto n = moved(process_vm_readv, tid_, out.data(), from.value, out.size());
    if (n < out.size()) look_for_missing(from.value + n, out.size() - n);
    fell_short_ |= n < out.size();
    met_remote_ |= n < out.size() && remote_offset(from.value + n);
    return n;
}

bool ProcessMemory::take_is_gone() {
    std::byte byte{};
    iovec local{&byte, 1}, remote{nullptr, 1};
    return std::exchange(fell_short_, false) && process_vm_readv(tid_.value, &local, 1, &remote, 1, 0) < 0 && errno == ESRCH;
}

size_t ProcessMemory::write(GuestAddr to, View in) {
    return moved(process_vm_writev, tid_, const_cast<std::byte*>(in.data()), to.value, in.size());
}

size_t ProcessMemory::write_pieces(std::span<const MemoryPiece> pieces) {
    if (pieces.size() < 2) return GuestMemory::write_pieces(pieces);
    size_t done = 0;
    for (auto batch : pieces | std::views::chunk(IOV_MAX)) {
        std::vector<iovec> ours, theirs;
        for (const auto& [to, bytes] : batch) {
            ours.push_back({const_cast<std::byte*>(bytes.data()), bytes.size()});
            theirs.push_back({reinterpret_cast<void*>(to.value), bytes.size()});
        }
        auto left = process_vm_writev(tid_.value, ours.data(), ours.size(), theirs.data(), theirs.size(), 0);
        for (const auto& piece : batch) {
            left -= std::ssize(piece.bytes);
            if (left < 0) return done;
            ++done;
        }
    }
    return done;
}

bool ProcessMemory::write_forced(GuestAddr to, View in) {
    UniqueFd fd(open(fmt::format("/proc/{}/mem", tid_.value).c_str(), O_WRONLY | O_CLOEXEC));
    return fd &&
           pwrite(fd.get(), in.data(), in.size(), static_cast<off_t>(to.value)) == static_cast<ssize_t>(in.size());
}

size_t ProcessMemory::read_forced(GuestAddr from, std::span<std::byte> out) {
    UniqueFd fd(open(fmt::format("/proc/{}/mem", tid_.value).c_str(), O_RDONLY | O_CLOEXEC));
    return static_cast<size_t>(std::max<ssize_t>(pread(fd.get(), out.data(), out.size(), static_cast<off_t>(from.value)), 0));
}

bool ProcessMemory::fill(GuestAddr to, View in) {
    auto n = write(to, in);
    return n == in.size() || write_forced(to + n, in.subspan(n));
}

size_t ProcessMemory::writable(GuestAddr at, size_t bytes) {
    if (at.value >= kUserEnd) return 0;
    uint64_t end = at.value + std::min<uint64_t>(bytes, kUserEnd - at.value), reached = at.value;
    Mapping m{};
    while (reached < end && mapping_at(reached, m) && m.writable && !is_remote(m)) reached = m.end;
    met_remote_ |= is_remote(m);
    reached = std::min(reached, end);
    fell_short_ |= reached < end;
    look_for_missing(at.value, reached - at.value, true);
    return reached - at.value;
}

FileId ProcessMemory::file_at(uint64_t address) {
    Mapping m{};
    return mapping_at(address, m) ? FileId{m.device, m.inode} : FileId{};
}

bool ProcessMemory::is_split(uint64_t at, uint64_t bytes) {
    Mapping first{}, next{};
    return mapping_at(at, first) && bytes > first.end - at && mapping_at(first.end, next) && !first.inode && !next.inode &&
           first.writable == next.writable;
}

uint64_t ProcessMemory::remote_offset(uint64_t at, uint64_t bytes) {
    Mapping m{};
    return remote_file && mapping_at(at, m) && is_remote(m) && bytes <= m.end - at ? m.offset + (at - m.start) : 0;
}

void ProcessMemory::look_for_missing(uint64_t at, uint64_t bytes, bool to_write) {
    if (!space_ || space_->empty() || missing_) return;
    uint64_t end = at + std::min<uint64_t>(bytes, kUserEnd - at);
    Mapping m{};
    for (; at < end && mapping_at(at, m); at = m.end) {
        auto lazy = lazily_mapped(GuestAddr(at), std::min(end, m.end) - at);
        if (lazy && to_write) lazy->file->keep_all();
        if (!lazy || lazy->file->here(lazy->from, lazy->end)) continue;
        missing_ = std::move(lazy);
        return;
    }
}

std::optional<ProcessMemory::Missing> ProcessMemory::lazily_mapped(GuestAddr at, uint64_t bytes) {
    Mapping m{};
    if (!space_ || space_->empty() || !mapping_at(at.value, m)) return std::nullopt;
    auto file = space_->file(m.device, m.inode);
    if (!file) return std::nullopt;
    uint64_t from = m.offset + (at.value - m.start);
    return Missing{std::move(file), from, from + std::min(bytes, m.end - at.value)};
}

bool ProcessMemory::mapping_at(uint64_t address, Mapping& m) {
    if (!maps_) maps_.reset(open(fmt::format("/proc/{}/maps", tid_.value).c_str(), O_RDONLY | O_CLOEXEC));
    if (!maps_) return false;
    if (!has_query_) return mapping_from_text(address, m);
    abi::ProcmapQuery q{};
    q.size = sizeof q;
    q.query_addr = address;
    if (ioctl(maps_.get(), abi::kProcmapQuery, &q) == 0) {
        m = {q.vma_start, q.vma_end, (q.vma_flags & abi::kProcmapVmaWritable) != 0, makedev(q.dev_major, q.dev_minor),
             q.inode, q.vma_offset};
        return true;
    }
    if (errno != ENOTTY && errno != EINVAL) return false;         // ENOENT: nothing is mapped there
    has_query_ = false;
    return mapping_from_text(address, m);
}

bool ProcessMemory::mapping_from_text(uint64_t address, Mapping& m) {
    lseek(maps_.get(), 0, SEEK_SET);
    auto entries = parse_maps(read_to_end(maps_.get()).value_or(""));
    if (!entries) return false;
    for (auto& e : *entries)
        if (e.start <= address && address < e.end) {
            m = {e.start, e.end, (e.prot & PROT_WRITE) != 0, makedev(e.dev_major, e.dev_minor), e.inode, e.offset};
            return true;
        }
    return false;
}

}  // namespace omx
