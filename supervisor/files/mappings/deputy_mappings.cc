// What home has a word in of a guest's memory: whether it may be locked, and mappings of files.
#include "loader/dump/mapping_locks.h"
#include "supervisor/files/mappings/deputy_mappings.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include <algorithm>

#include "loader/dump/original_files.h"
#include "loader/os/local_files.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/base/slow_io/directly_used_file.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/files/mappings/copy_guard.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tracing/remote_window.h"
#include "supervisor/links/node/node_session.h"

namespace omx {

// The memory is the node's, the right to lock it the process's here, whatever it has lowered or given up by now.
void DeputyMappings::say_what_it_may_lock(Thread& t, const CallHead& head, const CallOrigin& from) {
    auto bytes = lockable_bytes(HomePid(t.tid.value));
    if (!bytes) return answer_without_deputy(head, from, {.result = -EAGAIN});
    auto active = call_without_buffers(head, from);
    if (setup_.trace_file) active.text = fmt::format("{}(…)", call_name(head.nr));
    t.call.begin(std::move(active));
    reply(t, {0, 0}, std::as_bytes(std::span(&*bytes, 1)), "supervisor");
}

// A process that a user has placed gets more time than one that the balancer is trying out.
void DeputyMappings::start_remote_access(Thread& t, const CallHead& head, const CallOrigin& from) {
    constexpr uint32_t kBalancedExcessMs = 150, kPinnedExcessMs = 10'000;
    auto access = remote_memory::Access::of(head.args).value_or(remote_memory::Access());
    if (!access.is_supported()) return session_.link_lost({"the node sent an access to memory that makes no sense"});
    auto active = call_without_buffers(head, from);
    if (setup_.trace_file) active.text = fmt::format("futex(remote memory at {:#x}, …)", access.offset);
    if (access.excess_ms > (t.process->balanced ? kBalancedExcessMs : kPinnedExcessMs)) {
        t.call.begin(std::move(active));
        return reply(t, {0, kComeHome});
    }
    auto ops = remote_window::carry_out(t, access);
    if (access.kind == remote_memory::AccessKind::futex) active.guest_op = static_cast<unsigned>(ops.size() - 1);
    if (access.may_wait()) active.arena = std::make_unique<SlotArena>(t.process->slots, t.slot);
    t.call.begin(std::move(active));
    injector_.post(t, ops, false);
    if (injector_.wait_inline(t, access.may_wait() ? 30 : 300)) hooks_.collect(t);
}

void DeputyMappings::finish_remote_access(Thread& t, const ReplyHead& head) {
    auto access = remote_memory::Access::of(t.call.active()->call.guest);
    if (!access || access->kind == remote_memory::AccessKind::futex || head.result != 0) return reply(t, head);
    auto content = remote_window::old_content(t, *access);
    reply(t, head, std::as_bytes(std::span(content)));
}

// The deputy tries the mapping and undoes it, so that every error is the kernel's own; the node gets the file's key. One
// that has closed itself to us (PR_SET_DUMPABLE, 0) has to be `opened` for as long as we take the file from it.
void DeputyMappings::start_mmap(Thread& t, const CallHead& head, const CallOrigin& from, bool opened) {
    ActiveCall active{.from = from, .opened = opened, .since = std::chrono::steady_clock::now()};
    active.call = {.tid = t.tid, .nr = head.nr, .guest = head.args};
    if (setup_.trace_file)
        active.text = fmt::format("mmap({:#x}, {}, {}, {:#x}, {}, {:#x})", head.args[0], head.args[1], head.args[2],
                                  head.args[3], static_cast<int>(head.args[4]), head.args[5]);
    constexpr uint64_t place_flags = MAP_FIXED | MAP_FIXED_NOREPLACE | MAP_POPULATE | MAP_LOCKED | MAP_GROWSDOWN;
    std::vector<SlotOp> ops;
    if (opened) ops.push_back(op(SYS_prctl, {PR_SET_DUMPABLE, 1}));
    // The key of a served file is made from the attributes that the kernel has, so the deputy has them refreshed.
    if (has_seen_file_servers()) ops.push_back(op(SYS_fstat, {head.args[4], 0}, OMX_OP_MAY_FAIL));
    active.guest_op = static_cast<unsigned>(ops.size());
    ops.push_back(op(SYS_mmap,
                     {0, head.args[1], head.args[2], head.args[3] & ~place_flags, head.args[4], head.args[5]},
                     OMX_OP_STOP_ON_ERROR));
    ops.push_back(op(SYS_munmap, {0, head.args[1]}, OMX_OP_RESULT_AS_ARG0));
    t.call.begin(std::move(active));
    injector_.post(t, ops, false);
    if (injector_.wait_inline(t, 300)) hooks_.collect(t);
}

void DeputyMappings::finish_mmap(Thread& t, const ReplyHead& head) {
    bool opened = t.call.active()->opened;
    answer_mmap(t, head);
    if (!opened || !t.call.is_idle() || t.call.active()) return;
    bool needed = std::ranges::any_of(t.process->threads,
                                      [](auto& other) { return other.second->call.active() && other.second->call.active()->opened; });
    if (!needed) injector_.post_ours(t, {op(SYS_prctl, {PR_SET_DUMPABLE, 0})});
}

void DeputyMappings::answer_mmap(Thread& t, const ReplyHead& head) {
    if (head.result < 0 && head.result > -4096) return reply(t, head);
    auto args = t.call.active()->call.guest;
    constexpr std::string_view kHuge = "huge pages are reserved at home, the node may have none";
    if (args[3] & MAP_ANONYMOUS) return reply(t, {0, kComeHome}, std::as_bytes(std::span(kHuge)));
    auto number = static_cast<int>(args[4]);
    auto file = borrow_descriptor(t, number);
    if (!file && file.error().code == EPERM) {
        if (t.call.active()->opened) return reply(t, {-EAGAIN, 0});  // it closes itself again and again
        return start_mmap(t, {.tid = t.tid, .nr = SYS_mmap, .args = args}, t.call.withdraw().from, true);
    }
    if (!file && file.error().code == kServed) return answer_served_mmap(t, number);
    if (!file) return reply(t, {-EBADF, 0});  // closed meanwhile by another thread
    struct stat st {};
    struct statfs fs;                                  // asked only where its pages may be: a file server would be, too
    bool zeroes = cached_stat(file->get(), st) && S_ISCHR(st.st_mode) && st.st_rdev == makedev(1, 5);
    if (S_ISREG(st.st_mode) && st.st_blksize > (1 << 20) && fstatfs(file->get(), &fs) == 0 && fs.f_type == HUGETLBFS_MAGIC)
        return reply(t, {0, kComeHome}, std::as_bytes(std::span(kHuge)));
    if (zeroes) return answer_with_zeroes(t, SharedFiles::may_write(file->get()));
    // If it has the file mapped through another open file already, this one must not stand in for both.
    if (is_data_file(file->get()) && kept_.path_of(t.process->pid, st.st_dev, st.st_ino).empty()) mark_as_mapped(file->get());
    if ((args[3] & MAP_SHARED) && !may_map_copy(file->get(), setup_.node_features)) return share_file(t, std::move(*file));
    answer_with_key(t, std::move(*file));
}

void DeputyMappings::answer_served_mmap(Thread& t, int number) {
    auto file = ServedFile::of_descriptor(t.process->pid, t.tid, number);
    // A node keeps the delegation of an exported file only if it has that file itself. It then maps no copy.
    struct stat facts{};
    bool is_on_its_node = file && cached_stat(file->path()->get(), facts) && std::cmp_greater(facts.st_size, kMaxSharedBytes) &&
                          setup_.node_features.has(Feature::large_mappings) &&
                          DirectlyUsedFile::is_held_for(t.process->pid, {facts.st_dev, facts.st_ino});
    std::string_view why;
    if (!file) why = "the server of a file that it maps does not answer omxsup";
    else if (is_open_for_writing(t.tid, number)) why = "it maps a file that a file server has, and may write to it";
    else if ((t.call.active()->call.guest[3] & MAP_SHARED) && !is_on_its_node && !file->has_no_local_writer())
        why = "it maps a file shared that a file server has, and that a process at home could change";
    if (!why.empty()) return reply(t, {0, kComeHome}, std::as_bytes(std::span(why)));
    answer_with_key(t, UniqueFd(fcntl(file->path()->get(), F_DUPFD_CLOEXEC, 0)));
}

void DeputyMappings::answer_with_key(Thread& t, UniqueFd file) {
    auto args = t.call.active()->call.guest;
    const bool is_code = (args[2] & PROT_EXEC) || (args[3] & MAP_DENYWRITE);
    if (!is_code && holds_open_file_lock(t.tid, static_cast<int>(args[4])))
        return reply(t, {0, kComeHome}, std::as_bytes(std::span(kMapsLockedFile)));
    auto key = file_server_.register_file(t.process->pid, std::move(file));
    if (!key) return reply(t, {0, kComeHome}, std::as_bytes(std::span(key.error().what)));
    std::string_view why;
    if (args[5] >= key->bytes) why = "what it maps is behind the end of a file that may grow";
    else if ((args[3] & MAP_SHARED) && !watch_copy(*t.process, *key)) why = "a file that it maps shared cannot be watched";
    if (!why.empty()) {
        file_server_.release_file(key->handle);
        return reply(t, {0, kComeHome}, std::as_bytes(std::span(why)));
    }
    Bytes attachment = to_bytes(*key);
    reply(t, {0, 0}, View(attachment));
}

}  // namespace omx
