#include "supervisor/files/containers/container_opens.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include "loader/os/local_files.h"
#include "protocol/metadata/messages.h"
#include "supervisor/base/os/raised_limit.h"
#include "supervisor/base/slow_io/served_file.h"

namespace omx {
namespace {

using ToldList = std::vector<ToldCall>;

uint64_t as_argument(int64_t number) { return static_cast<uint64_t>(number); }

ToldCall closing(int64_t number) { return {op(SYS_close, {as_argument(number)})}; }

// The last call of an open, whose result is checked like that of any other.
ToldList confirm_open(int64_t got, int number, bool is_right) {
    ToldList calls;
    if (got >= 0 && !is_right) calls.push_back(closing(got));
    calls.push_back({.op = op(SYS_dup2, {as_argument(is_right ? got : -1), as_argument(number)}), .opens = number});
    return calls;
}

ToldCall opening(int directory, std::string path, int flags, ToldCall::Then then) {
    auto prepare = [path = std::move(path)](SlotOp& call, uint64_t address, std::span<std::byte> room) {
        std::memcpy(room.data(), path.c_str(), path.size() + 1);
        call.args[1] = address;
    };
    return {.op = op(SYS_openat, {as_argument(directory), 0, as_argument(flags)}),
            .prepare = std::move(prepare),
            .then = std::move(then)};
}

// The arguments of a recvmsg for one descriptor.
struct PassedMessage {
    msghdr header;
    size_t length;
    int level, type, number;
};

void prepare_to_receive(SlotOp& call, uint64_t address, std::span<std::byte> room) {
    const PassedMessage message{.header = {.msg_control = std::bit_cast<void*>(address + sizeof(msghdr)),
                                           .msg_controllen = CMSG_SPACE(sizeof(int))},
                                .number = -1};
    std::memcpy(room.data(), &message, sizeof message);
    call.args[1] = address;
}

struct Passing {
    HomePid pid;
    HomeTid tid;
    std::function<UniqueFd()> open;
    bool closes_on_exec = true;
    std::function<ToldList(int number)> on_passed;  // The number is the lowest that was free, or -1.
    std::shared_ptr<RaisedLimit> limit;
};

ToldList send_and_receive(const Passing& passing, int first, int second) {
    auto socket = get_descriptor(passing.tid, first);
    if (!socket) socket = get_descriptor(HomeTid(passing.pid.value), first);
    if (auto file = passing.open()) send_rights(socket.get(), std::array{file.get()});
    auto then = [passing, second](int64_t, View room) {
        auto calls = passing.on_passed(Reader(room).get<PassedMessage>().number);
        calls.insert(calls.begin(), closing(second));
        return calls;
    };
    auto flags = as_argument(MSG_DONTWAIT | (passing.closes_on_exec ? MSG_CMSG_CLOEXEC : 0));
    return {closing(first),
            {.op = op(SYS_recvmsg, {as_argument(second), 0, flags}), .prepare = prepare_to_receive, .then = then}};
}

ToldCall pass_descriptor(Passing passing) {
    auto then = [passing = std::move(passing)](int64_t result, View room) mutable -> ToldList {
        if (result == -EMFILE && !passing.limit) {
            passing.limit = RaisedLimit::make(passing.pid, RLIMIT_NOFILE, 0);
            if (passing.limit) return {pass_descriptor(passing)};
        }
        auto [first, second] = Reader(room).get<std::array<int, 2>>();
        return result < 0 ? passing.on_passed(-1) : send_and_receive(passing, first, second);
    };
    return {.op = op(SYS_socketpair, {AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0}),
            .prepare = [](SlotOp& call, uint64_t address, auto) { call.args[3] = address; },
            .then = std::move(then)};
}

// A rule covers what lies below its directory, and a detached mount lies below none. Making one takes namespaces that
// only a child can have. It shows nothing but a few settings of the kernel.
UniqueFd make_uncovered_directory() {
    constexpr unsigned kCloneTree = 1;
    int made = -1;
    auto make = [](void* result) {
        *static_cast<int*>(result) =
            static_cast<int>(syscall(SYS_open_tree, AT_FDCWD, "/proc/sys/kernel/pty", kCloneTree | O_CLOEXEC));
        return 0;
    };
    alignas(16) std::array<std::byte, 32 << 10> stack{};
    pid_t child = clone(make, stack.end(), CLONE_VM | CLONE_VFORK | CLONE_FILES | CLONE_NEWUSER | CLONE_NEWNS, &made);
    if (child > 0) TEMP_FAILURE_RETRY(waitpid(child, nullptr, __WALL));
    return UniqueFd(made);
}

ToldList probe_opens(int directory, std::vector<std::string> names, const std::shared_ptr<bool>& has_opened_all) {
    if (names.empty()) return *has_opened_all = true, ToldList{closing(directory)};
    auto name = names.back();
    names.pop_back();
    return {opening(directory, name, O_RDONLY | O_CLOEXEC, [=](int64_t opened, View) {
        if (opened < 0) return ToldList{closing(directory)};
        auto calls = probe_opens(directory, names, has_opened_all);
        calls.insert(calls.begin(), closing(opened));
        return calls;
    })};
}

}  // namespace

ToldCall open_by_passing(const DeputyThread& t, std::shared_ptr<UniqueFd> pin, int flags, int number) {
    auto open_again = [pin = std::move(pin), flags] {
        auto link = fmt::format("/proc/self/fd/{}", pin->get());
        // O_NONBLOCK keeps us from waiting for a lease.
        UniqueFd file(open((flags & O_NOFOLLOW ? link + "/." : link).c_str(), flags | O_NONBLOCK | O_CLOEXEC));
        if (file) fcntl(file.get(), F_SETFL, flags);
        return file ? std::move(file) : UniqueFd(open(link.c_str(), O_PATH | O_CLOEXEC));
    };
    return pass_descriptor({t.process->pid, t.tid, std::move(open_again), (flags & O_CLOEXEC) != 0,
                            [number](int got) { return confirm_open(got, number, got == number); }});
}

// Somebody may have mounted another file there just now.
ToldCall open_by_path(const DeputyThread& t, ContainerView::ImageFile file, int flags, int number) {
    return opening(AT_FDCWD, std::move(file.path), flags, [tid = t.tid, inode = file.inode, number](int64_t got, View) {
        struct stat facts{};
        bool is_right = got == number && cached_stat(fmt::format("/proc/{}/fd/{}", tid.value, got), facts) &&
                        (facts.st_ino == inode || S_ISDIR(facts.st_mode));
        return is_right ? ToldList() : confirm_open(got, number, false);
    });
}

std::optional<ToldCall> probe_landlock(const DeputyThread& t, std::shared_ptr<bool> is_unconfined) {
    static const int directory = make_uncovered_directory().release();
    if (directory < 0) return std::nullopt;
    auto on_passed = [flag = std::move(is_unconfined)](int got) {
        return got < 0 ? ToldList() : probe_opens(got, {".", "max"}, flag);
    };
    return pass_descriptor({t.process->pid, t.tid, [] { return UniqueFd(fcntl(directory, F_DUPFD_CLOEXEC, 0)); }, true,
                            std::move(on_passed)});
}

bool has_numbers_for_passing(HomePid pid) {
    return limit_of(pid, RLIMIT_NOFILE).rlim_max >= rlim_t{2} * cache::kMaxDescriptor;
}

}  // namespace omx
