// Files, sockets and other things for the probes to work on. An attempt closes their descriptors.
#pragma once
#include <arpa/inet.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include <tuple>

#include "tests/call_table/attempt.h"

namespace omx::test {

constexpr std::string_view kData = "0123456789abc";
constexpr size_t kRoom = 40;

inline void put_data(int fd) { std::ignore = write(fd, kData.data(), kData.size()); }

inline int data_file() {
    const int fd = open("file", O_RDWR | O_CREAT | O_TRUNC, 0600);
    put_data(fd);
    lseek(fd, 0, SEEK_SET);
    return fd;
}

struct Ends {
    int ours = -1;
    int theirs = -1;
};

inline Ends pipe_ends() {
    std::array<int, 2> fds{};
    std::ignore = pipe(fds.data());
    return {.ours = fds[0], .theirs = fds[1]};
}

inline Ends socket_ends(int type = SOCK_STREAM) {
    std::array<int, 2> fds{};
    socketpair(AF_UNIX, type, 0, fds.data());
    return {.ours = fds[0], .theirs = fds[1]};
}

// Our end is bound to a port of the loopback interface, and their end is not connected yet.
inline Ends inet_ends(int type) {
    const Ends ends{.ours = socket(AF_INET, type, 0), .theirs = socket(AF_INET, type, 0)};
    const sockaddr_in address{.sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    std::ignore = bind(ends.ours, reinterpret_cast<const sockaddr*>(&address), sizeof address);
    if (type == SOCK_STREAM) listen(ends.ours, 1);
    return ends;
}

inline void connect_ends(Ends ends) {
    sockaddr address{};
    socklen_t length = sizeof address;
    getsockname(ends.ours, &address, &length);
    std::ignore = connect(ends.theirs, &address, length);
}

inline Ends connected_ends(int type) {
    auto ends = inet_ends(type);
    connect_ends(ends);
    if (type == SOCK_STREAM) ends.ours = accept(ends.ours, nullptr, nullptr);
    return ends;
}

// Returns our end, which the call waits to read from.
inline int awaited(Attempt& t, Ends ends) {
    t.waits_for([ends] { put_data(ends.theirs); });
    return ends.ours;
}

// The data fills the first buffer and a part of the second.
inline iovec* three_buffers(Attempt& t) {
    auto* vectors = t.out<iovec>(3);
    for (auto& vector : std::span(vectors, 3)) vector = {.iov_base = t.out(8), .iov_len = 8};
    return vectors;
}

inline socklen_t* room_of(Attempt& t, size_t bytes) {
    return t.in(static_cast<socklen_t>(bytes), BufferUse::read_late);
}

// These make probes of calls that need no setting up. A call's only buffer has `bytes`, between the other arguments.
template <size_t bytes, auto... before>
void fills_last(Attempt& t) {
    t.varying();
    t.call(before..., t.out(bytes));
}

template <size_t bytes>
void fills_for_path(Attempt& t) {
    t.varying();
    data_file();
    t.call("file", t.out(bytes));
}

template <size_t bytes>
void fills_for_file(Attempt& t) {
    t.varying();
    t.call(data_file(), t.out(bytes));
}

}  // namespace omx::test
