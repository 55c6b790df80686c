// Knows whether another process could use one of a guest's open files, which has one offset for all its holders. What
// it has learnt outlasts a checkpoint.
#pragma once
#include <map>

#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"
#include "supervisor/process/open_files/file_holders.h"

namespace omx {

// A process with one thread. It has done nothing for as long as it has not been woken.
class Sleeper {
public:
    Sleeper() = default;
    explicit Sleeper(HomePid);
    [[nodiscard]] HomePid pid() const { return pid_; }
    [[nodiscard]] bool has_run() const;

private:
    HomePid pid_;
    std::optional<uint64_t> switches_;  // Nothing if it was awake.
};

class FileSharers {
public:
    struct Question {
        HomePid owner;
        int number;  // The owner's descriptor.
        int copy;    // For a served file it has O_PATH.
        bool allows_sleepers;
    };

    // The other holders, if all of them are sleeping ancestors, such as a shell that waits for its command. Nothing if
    // there may be anyone else.
    std::optional<std::vector<Sleeper>> find_sleepers(const Question&, HolderScan&);

    void note_open(int number) { known_[number] = {.state = State::unshared}; }
    void note_shared(int number) { known_[number] = {.state = State::shared}; }
    // For every call of the guest, because it may replace a descriptor or pass one on.
    void note_call(const CallHead&);
    void note_fork() { known_.clear(); }
    OMX_FIELDS(known_)

private:
    enum class State : uint8_t { unknown, unshared, shared };
    struct Record {
        State state = State::unknown;
        std::vector<Sleeper> sleepers;
    };
    static Record search(const Question&, HolderScan&);

    std::map<int, Record> known_;
};

}  // namespace omx
