#include "supervisor/migration/to_home/descriptor_inbox.h"

#include <sys/socket.h>
#include <sys/syscall.h>

#include <cstring>

#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {
namespace {

// The control message of a sendmsg or recvmsg.
struct Rights {
    size_t length;
    int level, type;
    std::array<int, kInboxDescriptors> numbers;
};
static_assert(offsetof(Rights, numbers) == sizeof(cmsghdr));

// The arguments of the deputy's recvmsg, in its own memory.
struct Inbox {
    msghdr header;
    iovec piece;
    uint64_t byte;
    Rights rights;
};

DeputyThread& lead_of(DeputyProcess& p) { return *p.threads.at(p.homecoming->lead); }

template <class Answer>
Answer answer_in_slot(DeputyThread& t) {
    Answer answer{};
    std::memcpy(&answer, in_slot(t, own_place(t), sizeof answer), sizeof answer);
    return answer;
}

}  // namespace

void plan_inbox(DeputyProcess& p) {
    using Ends = std::array<int, 2>;
    p.homecoming->work.emplace_back([&p] {
        Ends none{-1, -1};
        auto at = own_data(lead_of(p), &none, sizeof none);
        return std::vector{op(SYS_socketpair, {AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, at})};
    });
    p.homecoming->work.emplace_back([&p]() -> Result<std::vector<SlotOp>> {
        auto [its, ours] = answer_in_slot<Ends>(lead_of(p));
        p.homecoming->own_descriptor = its;
        auto end = borrow_descriptor(lead_of(p), ours);
        if (!end) return fail(fmt::format("its files can't be handed over: {}", end.error().what));
        p.homecoming->files_to = std::move(*end);
        return std::vector{op(SYS_close, {static_cast<uint64_t>(ours)})};
    });
}

Result<std::vector<SlotOp>> send_to_inbox(DeputyProcess& p, std::span<const int> files) {
    OMX_TRY(ServedFile::send(p.homecoming->files_to.get(), files));
    uint64_t at = own_place(lead_of(p));
    Inbox inbox{.header = {.msg_iov = std::bit_cast<iovec*>(at + offsetof(Inbox, piece)),
                           .msg_iovlen = 1,
                           .msg_control = std::bit_cast<void*>(at + offsetof(Inbox, rights)),
                           .msg_controllen = sizeof(Rights)},
                .piece = {std::bit_cast<void*>(at + offsetof(Inbox, byte)), 1}};
    own_data(lead_of(p), &inbox, sizeof inbox);
    return std::vector{op(SYS_recvmsg, {static_cast<uint64_t>(p.homecoming->own_descriptor), at, MSG_CMSG_CLOEXEC})};
}

Result<std::vector<int>> read_inbox(DeputyProcess& p, size_t count) {
    auto inbox = answer_in_slot<Inbox>(lead_of(p));
    if ((inbox.header.msg_flags & MSG_CTRUNC) || inbox.rights.length != CMSG_LEN(sizeof(int) * count))
        return fail("it has no room for more descriptors (ulimit -n)");
    return std::vector(inbox.rights.numbers.begin(), inbox.rights.numbers.begin() + static_cast<ptrdiff_t>(count));
}

void follow_temporary_descriptors(DeputyProcess& p) {
    auto& lead = lead_of(p);
    auto& slot = p.slots->slot(lead.slot);
    auto& open = p.homecoming->temporary_descriptors;
    for (const auto& done : std::span(ops_of(slot), slot.op_count)) {
        if (done.nr == SYS_close) open.erase(static_cast<int>(done.args[0]));
        if (done.result < 0) continue;
        if (done.nr == SYS_socketpair || done.nr == SYS_pipe2)
            for (int end : answer_in_slot<std::array<int, 2>>(lead)) open.insert(end);
        if (done.nr != SYS_recvmsg) continue;
        auto inbox = answer_in_slot<Inbox>(lead);
        size_t count = (std::max(inbox.rights.length, CMSG_LEN(0)) - CMSG_LEN(0)) / sizeof(int);
        for (int number : std::span(inbox.rights.numbers).first(std::min(count, kInboxDescriptors)))
            open.insert(number);
    }
}

}  // namespace omx
