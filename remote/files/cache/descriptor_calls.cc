#include "remote/files/cache/descriptor_calls.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <algorithm>

#include "protocol/base/file_systems.h"
#include "protocol/metadata/container_paths.h"
#include "remote/files/delegation/delegations.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/guest_registry.h"

namespace omx {
namespace {

using Use = DescriptorUse::Kind;

int number_in(uint64_t argument) { return static_cast<int>(argument); }
bool is_duplication(uint64_t command) { return command == F_DUPFD || command == F_DUPFD_CLOEXEC; }
bool is_open_call(uint32_t nr) { return nr == SYS_open || nr == SYS_openat || nr == SYS_creat; }

bool may_change_table(uint32_t nr, const CallArgs& args) {
    constexpr uint32_t kPeerPidfd = 77;
    auto command = static_cast<uint32_t>(args[1]);
    switch (nr) {
        case SYS_fcntl:
            return is_duplication(command);
        case SYS_ioctl:
            return effect_of_ioctl(args) == Effect::any;
        case SYS_getsockopt:
            return command == SOL_SOCKET && static_cast<uint32_t>(args[2]) == kPeerPidfd;
        case SYS_clone:
            return args[0] & CLONE_PIDFD;
        case SYS_prlimit64:
            return args[1] == RLIMIT_NOFILE && args[2];
        case SYS_setrlimit:
            return args[0] == RLIMIT_NOFILE;
        case SYS_execve:
        case SYS_execveat:
            return false;  // Not if it fails.
        default:
            return row_of(nr).descriptors != TableChange::stay;
    }
}

// When the guest closes or replaces a number at which a content is installed, that must not stay pinned by it. Only the
// guest could close it, so an empty file takes its place.
void release_installed(GuestThread& t, const GuestCall& call) {
    auto& numbers = *t.process->installed;
    bool replaces = call.nr == SYS_dup2 || call.nr == SYS_dup3;
    if (numbers.empty() || (!replaces && call.nr != SYS_close && call.nr != SYS_close_range)) return;
    if (replaces && number_in(call.args[0]) == number_in(call.args[1])) return;
    uint32_t first = static_cast<uint32_t>(call.args[replaces]);
    uint32_t last = call.nr == SYS_close_range ? static_cast<uint32_t>(call.args[1]) : first;
    static const auto nothing = sealed_zeroes(0);
    std::erase_if(numbers, [&](int fd) {
        if (std::cmp_less(fd, first) || std::cmp_greater(fd, last)) return false;
        if (nothing) std::ignore = t.process->listener->install(call.notification, nothing->get(), fd);
        return true;
    });
}

// A forwarded call may move the offset, or change the flags or the content.
void withdraw(DescriptorTable& table, uint32_t nr, const CallArgs& args) {
    auto use = DescriptorUse::of(nr, args);
    auto command = static_cast<uint32_t>(args[1]);
    if (nr == SYS_getdents || nr == SYS_getdents64) use = {Use::changes, {number_in(args[0]), -1}};
    if (nr == SYS_fcntl && (command == F_SETLK || command == F_SETLKW)) table.note_locks(true);
    bool sets_flag = (nr == SYS_fcntl && command == F_SETFD) ||
                     (nr == SYS_ioctl && effect_of_ioctl(args) == Effect::sets_close_on_exec);
    if (auto* descriptor = sets_flag ? table.find(number_in(args[0])) : nullptr) descriptor->closes_on_exec.reset();
    if (use.kind > Use::replaces || nr == SYS_epoll_ctl) return;
    for (int fd : use.fds) {
        auto* file = table.file(fd);
        if (!file) continue;
        file->offset.reset();
        if (nr != SYS_lseek) file->cached.reset(), file->is_pinned = false;
        if (nr == SYS_fcntl || nr == SYS_ioctl) file->flags.reset();
        if (use.kind == Use::replaces) file->escape();
    }
}

// Home must know of such a file, because a rollback must not find it changed.
bool may_be_input(const OpenFile& file, PinId pin) {
    return file.type == S_IFREG && !(pin & kImagePin) &&
           !(file.cached && is_system_path(inner_path_of(file.cached->path)));
}

std::optional<int> flags_of_duplicated_input(const GuestProcess& p, uint32_t nr, const CallArgs& args) {
    bool duplicates = nr == SYS_dup || (nr == SYS_fcntl && is_duplication(static_cast<uint32_t>(args[1])));
    int fd = number_in(args[0]);
    bool is_input = duplicates && has_own_table(p) && p.descriptors->descriptors_of_input(fd).size() == 1;
    return is_input ? p.descriptors->file(fd)->flags : std::nullopt;
}

}  // namespace

bool has_own_table(const GuestProcess& p) {
    return p.may_tell && !p.homing && !p.frozen && p.descriptors.use_count() == 1;
}

bool DescriptorCalls::others_change_table(const Thread& t, bool only_by_replacing) {
    return std::ranges::any_of(t.process->threads, [&](pid_t tid) {
        if (tid == t.tid.value) return false;
        const auto& call = guests_.thread(HomeTid(tid))->call.current();
        if (!call.id) return false;
        auto kind = DescriptorUse::of(call.nr, call.args).kind;
        bool replaces =
            call.nr == SYS_dup2 || call.nr == SYS_dup3 || (kind >= Use::replaces_all && call.nr != SYS_execve);
        return replaces || (!only_by_replacing && may_change_table(call.nr, call.args));
    });
}

// ---- calls that the node answers ----

std::optional<int> DescriptorCalls::next_number(Thread& t, int from) {
    bool may = has_own_table(*t.process) && t.may_run_ahead() && !others_change_table(t);
    return may ? t.process->descriptors->lowest_free(from) : std::nullopt;
}

void DescriptorCalls::tell(Thread& t, const GuestCall& call, int result, uint64_t subject) {
    const auto& args = call.args;
    one_way_.tell_later({.tid = t.tid,
                         .nr = call.nr,
                         .args = {args[0], args[1], args[2], 0, 0, static_cast<uint64_t>(result)},
                         .subject = subject});
    t.told++;
}

std::optional<int64_t> DescriptorCalls::close(Thread& t, const GuestCall& call) {
    auto& table = *t.process->descriptors;
    int fd = number_in(call.args[0]);
    const auto& file = *table.file(fd);
    if (!file.closes_safely) return std::nullopt;
    delegations_.before_call(*t.process, call.nr, call.args);
    bool is_unnoticeable = !file.was_duplicated && table.is_sole(fd) && !table.may_hold_locks();
    if (auto pin = is_unnoticeable ? one_way_.cancel_open(file.serial) : std::nullopt) {
        t.told -= std::min<size_t>(t.told, 1);
        if (features_.has(Feature::open_notes) && may_be_input(file, *pin))
            one_way_.tell_message(cache::NoteOpened{t.tid, *pin});
    } else {
        tell(t, call, 0);
    }
    // A mapping pins its content anyway, and the loader's next library gets the same number.
    if (call.notification && !table.find(fd)->is_installed) release_installed(t, call);
    table.close(fd);
    if (others_change_table(t)) table.doubt_from(fd);
    return 0;
}

std::optional<int64_t> DescriptorCalls::duplicate(Thread& t, const GuestCall& call, std::optional<int> target,
                                                  bool closes_on_exec) {
    if (!target) return std::nullopt;
    auto& table = *t.process->descriptors;
    auto file = table.find(number_in(call.args[0]))->file;
    delegations_.before_call(*t.process, call.nr, call.args);
    file->was_duplicated = true;
    tell(t, call, *target);
    release_installed(t, call);
    table.put(*target, {.file = std::move(file), .closes_on_exec = closes_on_exec});
    return *target;
}

std::optional<int64_t> DescriptorCalls::replace(Thread& t, const GuestCall& call) {
    auto& table = *t.process->descriptors;
    int target = number_in(call.args[1]), flags = call.nr == SYS_dup3 ? number_in(call.args[2]) : 0;
    const auto* former = table.file(target);
    // No limit of descriptors is that low. Home tells no type for a served file, whose close would keep it waiting.
    bool is_standard = target >= 0 && target <= STDERR_FILENO && former && former->type;
    bool cannot_fail =
        is_standard || table.is_free(target) || (former && former->closes_safely && table.lowest_free(target));
    if (!cannot_fail || target == number_in(call.args[0]) || (flags & ~O_CLOEXEC) || others_change_table(t))
        return std::nullopt;
    return duplicate(t, call, target, flags != 0);
}

std::optional<int64_t> DescriptorCalls::control(Thread& t, const GuestCall& call) {
    constexpr int kSettable = O_APPEND | O_NONBLOCK | O_DIRECT | O_NOATIME | O_ASYNC;
    auto& descriptor = *t.process->descriptors->find(number_in(call.args[0]));
    auto& file = *descriptor.file;
    auto command = static_cast<uint32_t>(call.args[1]);
    int value = number_in(call.args[2]);
    if (is_duplication(command)) return duplicate(t, call, next_number(t, value), command == F_DUPFD_CLOEXEC);
    if (command == F_GETFL) return file.flags;
    if (command == F_GETFD && descriptor.closes_on_exec) return *descriptor.closes_on_exec ? FD_CLOEXEC : 0;
    if (command == F_SETFD && t.process->threads.size() == 1) {
        bool wanted = value & FD_CLOEXEC;
        if (std::exchange(descriptor.closes_on_exec, wanted) != wanted) tell(t, call, 0);
        return 0;
    }
    // O_NONBLOCK means nothing to a plain file.
    if (command != F_SETFL || !file.is_plain || !file.flags || ((value ^ *file.flags) & kSettable & ~O_NONBLOCK))
        return std::nullopt;
    int flags = (*file.flags & ~O_NONBLOCK) | (value & O_NONBLOCK);
    if (std::exchange(file.flags, flags) != flags)
        one_way_.tell_latest({.tid = t.tid, .nr = SYS_fcntl, .args = call.args, .subject = file.serial});
    return 0;
}

std::optional<int64_t> DescriptorCalls::serve(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    if (!has_own_table(p) || !t.may_run_ahead() || !p.descriptors->file(number_in(call.args[0]))) return std::nullopt;
    switch (call.nr) {
        case SYS_close:
            return close(t, call);
        case SYS_dup:
            return duplicate(t, call, next_number(t), false);
        case SYS_dup2:
        case SYS_dup3:
            return replace(t, call);
        case SYS_fcntl:
            return control(t, call);
        default:
            return std::nullopt;
    }
}

// ---- forwarded calls ----

void DescriptorCalls::forget_limits() {
    for (const auto& [pid, p] : guests_.processes()) p->descriptors->doubt_from(0);
}

void DescriptorCalls::before_forwarding(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    auto& table = *p.descriptors;
    flights_.erase(t.tid);
    if (nr == SYS_fcntl || nr == SYS_ioctl)
        for (auto& [tid, flight] : flights_) flight.input_flags.reset();  // This call may change them.
    auto input_flags = flags_of_duplicated_input(p, nr, args);
    withdraw(table, nr, args);
    bool forks = nr == SYS_clone && !(args[0] & CLONE_THREAD);
    // Another thread may change the table before home has copied it.
    if (nr == SYS_sendmsg || nr == SYS_sendmmsg || (forks && p.threads.size() > 1)) table.let_all_escape();
    if (nr == SYS_pidfd_getfd)
        for (const auto& [pid, each] : guests_.processes()) each->descriptors->let_all_escape();
    // Reading its events makes descriptors.
    if (nr == SYS_fanotify_init) p.descriptors_are_unforeseeable = true;
    if (p.descriptors_are_unforeseeable) table.doubt_from(0);
    if (!may_change_table(nr, args)) return;
    if (nr == SYS_prlimit64 || nr == SYS_setrlimit) return forget_limits();
    if (nr == SYS_close_range || nr == SYS_unshare) return table.forget_all();
    Flight flight{table.suspend(), !others_change_table(t), !others_change_table(t, true), input_flags};
    if (nr == SYS_close || nr == SYS_dup2 || nr == SYS_dup3) {
        int fd = number_in(args[nr != SYS_close]);
        table.forget(fd, fd);
    }
    table.seal(flight.ticket);
    flights_[t.tid] = flight;
}

OpenFile* DescriptorCalls::follow(Thread& t, const GuestCall& call, int result, const Flight& flight) {
    auto& p = *t.process;
    auto& table = *p.descriptors;
    bool is_unreplaced = flight.is_unreplaced && table.is_unreplaced_since(flight.ticket);
    auto resume = [&] { return flight.is_alone && !p.descriptors_are_unforeseeable && table.resume(flight.ticket); };
    if (!is_unreplaced) return nullptr;
    bool replaces = call.nr == SYS_dup2 || call.nr == SYS_dup3;
    if (call.nr == SYS_close || (result < 0 && !replaces && call.nr != SYS_recvmsg && call.nr != SYS_recvmmsg))
        return resume(), nullptr;
    if (result < 0) return nullptr;
    if (replaces || call.nr == SYS_dup || call.nr == SYS_fcntl) {
        const auto* source = table.find(number_in(call.args[0]));
        // Both descriptors are known again, so the file can still be read from the piece cache.
        if (resume() && flight.input_flags && source && source->file.use_count() == 1) {
            source->file->is_confined = source->file->was_duplicated = true;
            source->file->flags = flight.input_flags;
        }
        table.put(result, {.file = source ? source->file : nullptr});
        return nullptr;
    }
    auto add = [&](int fd, bool is_exact, OpenFile file, std::optional<bool> closes_on_exec = {}) {
        if (is_exact) table.note_lowest(fd);
        table.put(fd, {.file = std::make_shared<OpenFile>(std::move(file)), .closes_on_exec = closes_on_exec});
        return table.file(fd);
    };
    OpenFile file;
    if (is_open_call(call.nr)) {
        file.is_confined = true;
        return add(result, resume(), file,
                   call.nr != SYS_creat && (call.args[call.nr == SYS_openat ? 2 : 1] & O_CLOEXEC));
    }
    file.is_epoll = call.nr == SYS_epoll_create || call.nr == SYS_epoll_create1;
    if (file.is_epoll || call.nr == SYS_socket || call.nr == SYS_eventfd2) return add(result, resume(), file), nullptr;
    std::array<int, 2> ends{};
    p.memory.through(t.tid);
    if ((call.nr != SYS_pipe && call.nr != SYS_pipe2) || !read_object(p.memory, call.args[0], ends)) return nullptr;
    bool is_exact = resume();
    for (int fd : ends) {
        OpenFile end;
        end.type = S_IFIFO, end.closes_safely = true;
        if (fd >= 0) add(fd, is_exact, end, call.nr == SYS_pipe2 && (call.args[1] & O_CLOEXEC));
    }
    return nullptr;
}

OpenFile* DescriptorCalls::on_reply(Thread& t, const GuestCall& call, const ReplyHead& head) {
    auto flight = flights_.extract(t.tid);
    auto& p = *t.process;
    if (head.restart) return nullptr;
    if (head.result >= 0 && call.notification) release_installed(t, call);
    // Duplicates in another process change at home in an order that the replies do not show.
    bool is_followed = flight && !p.homing && p.descriptors.use_count() == 1;
    auto* made = is_followed ? follow(t, call, static_cast<int>(head.result), flight.mapped()) : nullptr;
    if (!head.may_tell) p.descriptors->doubt_from(0);  // Another process may have lowered its limit.
    return made;
}

void DescriptorCalls::on_fork(Process& parent, Process& child, uint64_t clone_flags) {
    child.descriptors_are_unforeseeable = parent.descriptors_are_unforeseeable;
    if (clone_flags & CLONE_FILES) {
        parent.descriptors->forget_all();
        child.descriptors = parent.descriptors;
        return;
    }
    if (parent.threads.size() == 1)
        *child.descriptors = *parent.descriptors;
    else
        parent.descriptors->let_all_escape();
    child.descriptors->note_locks(false);
}

void DescriptorCalls::join(GuestRegistry& registry) {
    const auto quiesce = [](Process& p, const MigrationState&) {
        p.descriptors->forget_all_but_inputs();
        return Status();
    };
    const auto forget = [this](Process& p, ProgramEnd end) {
        for (pid_t tid : p.threads) flights_.erase(HomeTid(tid));
        // A guest that is killed may go on at home or on another node.
        if (end == ProgramEnd::exit && (p.killed || p.stage != Process::Stage::running)) p.descriptors->forget_all();
        if (end == ProgramEnd::exec && p.descriptors.use_count() > 1)
            p.descriptors = std::make_shared<DescriptorTable>();
    };
    registry.add({.quiesce = quiesce, .forget = forget});
}

}  // namespace omx
