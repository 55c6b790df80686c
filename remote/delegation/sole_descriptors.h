// The descriptors of one guest that are known to be the only ones of their open files, so that the node may hold their
// offsets. That is known only if this worker has seen the open and every call since: the kernel tells no count, and a
// search of /proc misses other users' processes, descriptors in a socket's queue, and whatever happens afterwards.
#pragma once
#include <map>

#include "remote/delegation/descriptor_use.h"

namespace omx {

class SoleDescriptors {
public:
    [[nodiscard]] bool has(int fd) const { return survives_exec_.contains(fd); }
    void on_opened(int fd) { survives_exec_[fd] = false; }
    // It may see a call twice.
    void before_call(uint32_t nr, const CallArgs&, bool has_one_thread);
    void clear() { survives_exec_.clear(), redirection_.reset(); }

private:
    // After dup2(from, to), until close(from).
    struct Redirection {
        int from, to;
        bool operator==(const Redirection&) const = default;
    };
    std::map<int, bool> survives_exec_;
    std::optional<Redirection> redirection_;
};

}  // namespace omx
