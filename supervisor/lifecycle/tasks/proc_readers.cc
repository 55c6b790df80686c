#include "supervisor/lifecycle/tasks/proc_readers.h"

#include <sys/syscall.h>

#include "loader/os/local_files.h"
#include "loader/tracing/tracee.h"
#include "loader/vdso/rest_call.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/process/open_files/container_procfs.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

std::optional<ProcPath> proc_file_behind(HomeTid tid, int number) {
    std::array<char, 64> path{};
    auto size = readlink(fmt::format("/proc/{}/fd/{}", tid.value, number).c_str(), path.data(), path.size());
    std::string_view text(path.data(), static_cast<size_t>(std::max<ssize_t>(size, 0)));
    return text.starts_with("/proc/") ? parse_proc_path(text) : std::nullopt;
}

bool reads_into_vector(uint64_t nr) { return nr == SYS_readv || nr == SYS_preadv || nr == SYS_preadv2; }

bool has_own_offset(const user_regs_struct& regs) {
    return regs.orig_rax == SYS_pread64 || regs.orig_rax == SYS_preadv ||
           (regs.orig_rax == SYS_preadv2 && static_cast<off_t>(regs.r10) != -1);
}

std::vector<iovec> buffers_of(const user_regs_struct& regs, ProcessMemory& memory) {
    if (!reads_into_vector(regs.orig_rax)) return {{std::bit_cast<void*>(regs.rsi), regs.rdx}};
    return iovecs_at(memory, regs.rsi, regs.rdx);
}

// Has the call return this text instead of being made, and gives the number of bytes that fit. The kernel makes a call
// with a bad buffer, and says so.
size_t return_text(HomeTid tid, user_regs_struct regs, std::string_view text) {
    TraceeMemory memory(tid);
    auto rest = std::as_bytes(std::span(text));
    auto buffers = buffers_of(regs, memory);
    if (buffers.empty()) return 0;
    regs.rax = 0;
    for (const auto& buffer : buffers) {
        auto part = rest.first(std::min(rest.size(), buffer.iov_len));
        if (memory.write(GuestAddr(std::bit_cast<uint64_t>(buffer.iov_base)), part) != part.size()) return 0;
        rest = rest.subspan(part.size());
        regs.rax += part.size();
    }
    regs.orig_rax = ~uint64_t{0};
    tracee::set_registers(tid, regs);
    return regs.rax;
}

void answer_read(HomeTid tid, const user_regs_struct& regs, int file, std::string_view text, uint64_t offset) {
    auto bytes = return_text(tid, regs, text.substr(std::min<size_t>(offset, text.size())));
    if (!has_own_offset(regs)) lseek(file, static_cast<off_t>(bytes), SEEK_CUR);
}

}  // namespace

bool ProcReaders::on_call_entry(DeputyThread& t, const user_regs_struct& regs) {
    procfs_.follow_reader(t);
    if (regs.orig_rax != SYS_read && regs.orig_rax != SYS_pread64 && !reads_into_vector(regs.orig_rax)) return false;
    if (regs.orig_rax == SYS_preadv2 && static_cast<int>(regs.r9)) return false;  // The kernel judges the flags.
    auto number = static_cast<int>(regs.rdi);
    auto path = proc_file_behind(t.tid, number);
    auto file = path ? get_descriptor(t.tid, number) : UniqueFd();
    if (path) path = subject_of(file.get(), t.tid, t.process->ids);
    struct stat about{};
    if (!path || fstat(file.get(), &about) < 0) return false;
    auto offset = has_own_offset(regs) ? static_cast<off_t>(regs.r10) : lseek(file.get(), 0, SEEK_CUR);
    auto pid = t.process->pid;
    if (offset < 0 || regs.rdx == 0) return false;
    if (const auto* text = procfs_.texts().find_for_read(pid, number, about.st_ino, static_cast<uint64_t>(offset))) {
        answer_read(t.tid, regs, file.get(), *text, static_cast<uint64_t>(offset));
        procfs_.texts().note_read(static_cast<uint64_t>(offset));
    }
    if (offset > 0) return false;
    auto serial = ++last_;
    reads_[serial] = {pid, regs, std::move(file), about.st_ino, *path};
    if (queries_.ask(*path, path->task == t.tid, std::bind_front(&ProcReaders::on_text, this, t.tid, serial)))
        return true;
    reads_.erase(serial);
    return false;
}

void ProcReaders::on_text(HomeTid tid, uint64_t serial, std::optional<std::string> text) {
    auto entry = reads_.extract(serial);
    const auto* t = table_.thread(tid);
    if (!entry || !t || !t->call.is_at_home()) return;
    const auto& read = entry.mapped();
    // A process that is being detached could not finish our text.
    if (text && !t->process->state.is_to_detach()) {
        if (t->process->ids.is_nested())
            text = with_ids_of(text_unless_locked(read.file.get(), read.path.task), read.path.file, std::move(*text));
        const auto& kept =
            procfs_.texts().keep(read.pid, static_cast<int>(read.regs.rdi), read.inode, std::move(*text));
        answer_read(tid, read.regs, read.file.get(), kept, 0);
    }
    go_on_at_home(*t->process, tid);
}

void ProcReaders::finish_texts(DeputyThread& t) {
    t.process->watch.calls_for_texts = kCallsBehindText;
    procfs_.follow_reader(t);
}

void ProcReaders::forget(HomePid pid) {
    std::erase_if(reads_, [pid](const auto& each) { return each.second.pid == pid; });
}

}  // namespace omx
