// What a guest has done at home since its checkpoint, as far as that can be taken back: descriptors that it has opened
// or closed, and changes to regular files. Each call is put to admit() before it runs, and to complete() afterwards.
#pragma once
#include "protocol/syscalls/marshal.h"
#include "supervisor/protection/call_classes.h"
#include "supervisor/protection/file_changes.h"

namespace omx {

// For each file: whether no other process shares the guest's open file. It outlasts a checkpoint, but not a fork.
using UnsharedFiles = std::map<FileId, bool>;

class UndoLog {
public:
    struct Context {
        HomePid pid;
        int pidfd;
        PrivateFiles& private_files;
        UnsharedFiles& unshared;
        // Nothing is admitted that another process could later keep from being taken back.
        bool must_be_certain;
    };
    struct Original {
        UniqueFd file;  // Invalid if the descriptor was not open.
        bool closes_on_exec = false;
    };

    // False if the call has an effect that cannot be taken back. The caller has judged the path of an open.
    bool admit(const Context&, const CallHead&, CallClass);
    // False if an open has turned out to be such an effect.
    bool complete(const Context&, HomeTid, int64_t result);
    // A one-way open, which is always of a regular file or directory and for reading.
    void note_delegated_open(int number);
    // Another call has run, which may have changed any descriptor or taken a lock.
    void forget_descriptors();

    // The regular file or directory behind a descriptor.
    std::optional<FileId> file_behind(const Context&, int number);
    // Whether a call on this descriptor would meet something that is to be taken back.
    bool concerns(const Context&, int number);
    [[nodiscard]] bool is_empty() const { return originals_.empty() && changes_.is_empty() && pending_.empty(); }
    [[nodiscard]] bool has_appended() const { return changes_.has_appended(); }
    // Empty if nobody else has used an appended file.
    std::string find_intrusion(const Context&);

    // Restores the files, and returns the descriptors that the deputy has to restore.
    Result<std::map<int, Original>> roll_back(const Context&);
    [[nodiscard]] std::vector<int> descriptors() const;

private:
    struct Descriptor {
        enum class Kind : uint8_t { file, proc_file, harmless_device, other };
        Kind kind = Kind::other;
        int flags = 0;
        FileId id{};
        bool is_new = false;  // Its open file has been made since the checkpoint.
        TrackedOffset* offset = nullptr;
    };
    struct Pending {
        CallHead call;
        CallClass kind = CallClass::barrier;
        TrackedOffset* offset = nullptr;
        AppendedFile* appended = nullptr;
        int64_t position = -1;  // Of a write. -1: at the end.
    };
    static Descriptor describe(int file);
    Descriptor* look_up(const Context&, int number);
    bool admit_close(const Context&, int number);
    bool admit_move(const Context&, Pending&, Descriptor&);
    bool admit_write(const Context&, Pending&, Descriptor&);
    bool complete_open(const Context&, int number);
    [[nodiscard]] bool is_under_way(const std::function<bool(const Pending&)>&) const;

    std::map<int, Descriptor> known_;
    std::map<int, Original> originals_;
    std::map<HomeTid, Pending> pending_;
    FileChanges changes_;
    std::optional<bool> can_undo_closes_;
    size_t kept_files_ = 0;
};

}  // namespace omx
