// Probes of the calls on sockets and message queues, and of those that wait for many descriptors.
#pragma once
#include <fmt/format.h>
#include <mqueue.h>
#include <sys/epoll.h>
#include <sys/msg.h>
#include <sys/sem.h>
#include <sys/shm.h>

#include <csignal>

#include "tests/call_table/call_numbers.h"
#include "tests/call_table/fixtures.h"

namespace omx::test {

inline timespec* long_time(Attempt& t) {
    t.varying();
    return t.in(timespec{.tv_sec = 1000, .tv_nsec = 0}, BufferUse::countdown);
}

// Every revents holds the pattern, as if from an earlier call.
inline pollfd* three_pollfds(Attempt& t, int ready) {
    auto* entries = t.out<pollfd>(3);
    const std::array fds{socket_ends().ours, ready, -1};
    for (size_t i = 0; i < fds.size(); ++i) {
        entries[i].fd = fds.at(i);
        entries[i].events = POLLIN;
    }
    return entries;
}

// The words that a descriptor table of 256 places needs are valid, and the pattern follows them.
inline fd_set* set_of(Attempt& t, int fd) {
    auto* set = t.out<fd_set>(4);
    std::fill_n(set->fds_bits, 256 / NFDBITS, 0);
    FD_SET(fd, set);
    return set;
}

template <int count>
void selects(Attempt& t) {
    dup2(STDOUT_FILENO, 200);
    const int ready = awaited(t, socket_ends());
    t.call(count, set_of(t, ready), 0, set_of(t, ready), long_time(t), 0);
}

inline int epoll_of(int fd) {
    const int epoll = epoll_create1(0);
    epoll_event wanted{.events = EPOLLIN, .data = {.u64 = 7}};
    epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &wanted);
    return epoll;
}

inline int awaited_epoll(Attempt& t) { return epoll_of(awaited(t, socket_ends())); }

inline void accepts(Attempt& t) {
    const auto ends = inet_ends(SOCK_STREAM);
    t.varying();
    t.waits_for([ends] { connect_ends(ends); });
    t.call(ends.ours, t.out(kRoom), room_of(t, kRoom), 0);
}

template <int type, size_t room, int flags>
void receives_from(Attempt& t) {
    t.varying();
    t.call(awaited(t, connected_ends(type)), t.out(kRoom), room, flags, t.out(kRoom), room_of(t, 6));
}

inline void prepare(Attempt& t, msghdr& message, size_t name_bytes, size_t control_bytes) {
    message.msg_name = name_bytes ? t.out(name_bytes) : nullptr;
    if (name_bytes) message.msg_namelen = static_cast<socklen_t>(name_bytes);
    message.msg_iov = three_buffers(t);
    message.msg_iovlen = 3;
    message.msg_control = t.out(control_bytes);
    message.msg_controllen = control_bytes;
}

// Two control messages arrive with each datagram, and both have padding.
template <int type>
Ends ends_with_control_data() {
    const auto ends = connected_ends(type);
    const int on = 1;
    setsockopt(ends.ours, IPPROTO_IP, IP_RECVTTL, &on, sizeof on);
    setsockopt(ends.ours, IPPROTO_IP, IP_RECVTOS, &on, sizeof on);
    return ends;
}

template <int type, size_t name_bytes, size_t control_bytes, int flags>
void receives_message(Attempt& t) {
    auto* message = t.out<msghdr>(1, name_bytes ? BufferUse::read_late : BufferUse::plain);
    prepare(t, *message, name_bytes, control_bytes);
    t.varying();
    t.call(awaited(t, ends_with_control_data<type>()), message, flags);
}

inline mmsghdr* two_messages(Attempt& t, size_t control_bytes) {
    auto* messages = t.out<mmsghdr>(2, BufferUse::read_late);
    for (auto& message : std::span(messages, 2)) prepare(t, message.msg_hdr, 0, control_bytes);
    return messages;
}

inline void asks_for_source_filter(Attempt& t) {
    const int fd = inet_ends(SOCK_DGRAM).ours;
    group_req group{.gr_interface = 1, .gr_group = {}};
    *reinterpret_cast<sockaddr_in*>(&group.gr_group) = {.sin_family = AF_INET, .sin_addr = {inet_addr("239.0.0.1")}};
    setsockopt(fd, IPPROTO_IP, MCAST_JOIN_GROUP, &group, sizeof group);
    auto* filter = t.out<group_filter>();
    filter->gf_interface = group.gr_interface;
    filter->gf_group = group.gr_group;
    filter->gf_numsrc = 1;
    t.call(fd, IPPROTO_IP, MCAST_MSFILTER, filter, room_of(t, sizeof *filter));
}

inline int message_queue(Attempt& t) {
    const int id = msgget(IPC_PRIVATE, 0600);
    t.cleans_up_with([id] { msgctl(id, IPC_RMID, nullptr); });
    return id;
}

inline int semaphores(Attempt& t) {
    const int id = semget(IPC_PRIVATE, 3, 0600);
    t.cleans_up_with([id] { semctl(id, 0, IPC_RMID); });
    return id;
}

inline int posix_queue() {
    const auto name = fmt::format("/omxsup-test-{}", getpid());
    mq_attr limits{.mq_maxmsg = 1, .mq_msgsize = kRoom};
    const int fd = mq_open(name.c_str(), O_RDWR | O_CREAT, 0600, &limits);
    mq_unlink(name.c_str());
    return fd;
}

inline constexpr Probe network_probes[] = {
    {SYS_poll, "", [](Attempt& t) { t.call(three_pollfds(t, awaited(t, socket_ends())), 3, -1); }},
    {SYS_poll, "for no time", [](Attempt& t) { t.call(three_pollfds(t, -1), 3, 0); }},
    {SYS_ppoll, "", [](Attempt& t) { t.call(three_pollfds(t, awaited(t, socket_ends())), 3, long_time(t), 0, 8); }},
    {SYS_ppoll, "with a pending signal",
     [](Attempt& t) {
         raise(SIGUSR2);
         t.expecting(EINTR).call(three_pollfds(t, -1), 3, 0, t.in(uint64_t{0}), 8);
     }},
    {SYS_select, "", selects<20>},
    {SYS_select, "beyond the descriptor table", selects<4096>},
    {SYS_select, "with one set twice",
     [](Attempt& t) {
         auto* set = set_of(t, socket_ends().ours);
         t.call(20, set, set, 0, 0);
     }},
    {SYS_pselect6, "", selects<130>},
    {SYS_epoll_wait, "", [](Attempt& t) { t.call(awaited_epoll(t), t.out<epoll_event>(3), 3, -1); }},
    {SYS_epoll_pwait, "",
     [](Attempt& t) { t.call(awaited_epoll(t), t.out<epoll_event>(3), 3, -1, t.in(uint64_t{0}), 8); }},
    {kEpollPwait2, "", [](Attempt& t) { t.call(awaited_epoll(t), t.out<epoll_event>(3), 3, long_time(t), 0, 8); }},
    {SYS_accept, "", accepts},
    {SYS_accept4, "", accepts},
    {SYS_getsockname, "", [](Attempt& t) { t.call(socket_ends().ours, t.out(kRoom), room_of(t, kRoom)); }},
    {SYS_getpeername, "",
     [](Attempt& t) { t.varying().call(connected_ends(SOCK_STREAM).ours, t.out(kRoom), room_of(t, 5)); }},
    {SYS_socketpair, "", [](Attempt& t) { t.call(AF_UNIX, SOCK_STREAM, 0, t.out(8)); }},
    {SYS_recvfrom, "a datagram", receives_from<SOCK_DGRAM, kRoom, 0>},
    {SYS_recvfrom, "a datagram with MSG_TRUNC", receives_from<SOCK_DGRAM, 5, MSG_TRUNC>},
    {SYS_recvfrom, "a stream with MSG_PEEK", receives_from<SOCK_STREAM, kRoom, MSG_PEEK>},
    {SYS_recvfrom, "a stream with MSG_TRUNC", receives_from<SOCK_STREAM, kRoom, MSG_TRUNC>},
    {SYS_recvfrom, "without a name",
     [](Attempt& t) { t.call(awaited(t, socket_ends()), t.out(kRoom), kRoom, 0, 0, t.in(8)); }},
    {SYS_recvmsg, "", receives_message<SOCK_DGRAM, kRoom, 100, 0>},
    {SYS_recvmsg, "without a name", receives_message<SOCK_DGRAM, 0, 100, 0>},
    {SYS_recvmsg, "with little room for control data", receives_message<SOCK_DGRAM, 3, 18, 0>},
    {SYS_recvmsg, "a datagram with MSG_TRUNC", receives_message<SOCK_DGRAM, 0, 0, MSG_TRUNC>},
    {SYS_recvmsg, "a stream with MSG_TRUNC", receives_message<SOCK_STREAM, 0, 100, MSG_TRUNC>},
    {SYS_recvmmsg, "",
     [](Attempt& t) {
         t.call(awaited(t, ends_with_control_data<SOCK_DGRAM>()), two_messages(t, 100), 2, MSG_WAITFORONE,
                long_time(t));
     }},
    {SYS_sendmmsg, "", [](Attempt& t) { t.call(socket_ends(SOCK_DGRAM).ours, two_messages(t, 0), 2, 0); }},
    {SYS_setsockopt, "", [](Attempt& t) { t.call(socket_ends().ours, SOL_SOCKET, SO_PASSCRED, t.in(1), 4); }},
    {SYS_getsockopt, "SO_TYPE",
     [](Attempt& t) { t.call(socket_ends().ours, SOL_SOCKET, SO_TYPE, t.out(kRoom), room_of(t, kRoom)); }},
    {SYS_getsockopt, "MCAST_MSFILTER", asks_for_source_filter},
    {SYS_msgrcv, "",
     [](Attempt& t) {
         const int id = message_queue(t);
         t.waits_for([id] { msgsnd(id, std::array<long, 3>{1, 2, 3}.data(), 13, 0); });
         t.call(id, t.out(8 + kRoom), kRoom, 0, 0);
     }},
    {SYS_msgctl, "IPC_STAT", [](Attempt& t) { t.varying().call(message_queue(t), IPC_STAT, t.out<msqid_ds>()); }},
    {SYS_semctl, "GETALL", [](Attempt& t) { t.call(semaphores(t), 0, GETALL, t.out(kRoom)); }},
    {SYS_shmctl, "IPC_INFO", fills_last<72, 0, IPC_INFO>},
    {SYS_mq_timedreceive, "",
     [](Attempt& t) {
         const int fd = posix_queue();
         t.waits_for([fd] { mq_send(fd, kData.data(), kData.size(), 3); });
         t.call(fd, t.out(kRoom), kRoom, t.out(4), 0);
     }},
    {SYS_mq_getsetattr, "", [](Attempt& t) { t.call(posix_queue(), 0, t.out<mq_attr>()); }},
};

}  // namespace omx::test
