// Reads the state of pipes, Unix sockets and the like without changing it. An error continues the sentence
// "descriptor 3 is ...".
#pragma once
#include <sys/stat.h>

#include "loader/procfs/descriptor_info.h"
#include "supervisor/saving/file/saved_files.h"

namespace omx {

// `reader` is a descriptor of its reading end, or -1.
Result<SavedPipe> read_pipe(int any_end, int reader);

// It is empty, and has no writer.
bool is_at_its_end(int reader);

struct UnixSocket {
    int type = 0, backlog = 0;
    bool is_listening = false, is_connected = false;
    uint64_t peer = 0;  // An inode. 0: the other end is closed, or has not been accepted.
    uint32_t waiting = 0;
    uint8_t shutdown = 0;
    std::string name;
};
Result<UnixSocket> inspect_unix_socket(uint64_t inode);
// The clients of sssd connect again if it has hung up, as it does when they are idle.
bool leads_to_name_service(const UnixSocket&);
Result<UnixSocket> inspect_socket(int fd, uint64_t inode);
Result<SavedSocketEnd> read_socket_end(int fd, const UnixSocket&);
Result<SavedListener> read_listener(int fd, const UnixSocket&);

constexpr std::string_view kEventFdLink = "anon_inode:[eventfd]";
// These fail for a kind that is not saved.
Status check_anonymous_inode(const std::string& link);
Status check_device(const std::string& link);
// Unlike isatty, it holds after a hang-up.
bool is_terminal(const struct stat&);
// Of an eventfd, timerfd, signalfd, pidfd or epoll, by its link and its fdinfo.
Result<SavedObject> read_anonymous_inode(int fd, const std::string& link, const DescriptorInfo&);
std::vector<SavedLock> locks_in(const DescriptorInfo&);
std::vector<SavedEpollItem> epoll_items_in(const std::string& info);

}  // namespace omx
