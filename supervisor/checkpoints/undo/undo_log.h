// What a guest has done at home since its checkpoint, as far as that can be taken back: descriptors that it has opened
// or closed, and changes to regular files. Each call is put to admit() before it runs, and to complete() afterwards.
#pragma once
#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"
#include "supervisor/checkpoints/effects/call_classes.h"
#include "supervisor/checkpoints/effects/file_calls.h"
#include "supervisor/checkpoints/effects/input_files.h"
#include "supervisor/checkpoints/effects/name_history.h"
#include "supervisor/checkpoints/undo/file_changes.h"

namespace omx {

class Parcel;

class UndoLog {
public:
    struct Context {
        HomePid pid;
        int pidfd;
        PrivateFiles& private_files;
        HolderScan& scan;
        FileSharers& sharers;
        // Nothing is admitted that another process could later keep from being taken back.
        bool must_be_certain;
    };
    struct Original {
        UniqueFd file;  // Invalid if the descriptor was not open.
        bool closes_on_exec = false;
    };

    // False if the call has an effect that cannot be taken back. The caller has judged the path of an open.
    // With `repeat`, a write is left in place if it later turns out that it cannot be taken back.
    bool admit(const Context&, const CallHead&, CallClass, Repeat repeat = Repeat::never);
    // For a call whose effect stays at a rollback. False if its descriptor or offset could not be restored.
    bool admit_repeated(const Context&, const CallHead&, Repeat, const std::string& path = {});
    // Whether a second run may read back what the first has written to this descriptor, or with -1 to any file.
    bool may_read_back(const Context&, int number);
    // For a call that has no effect if it fails. `complete` reports its success.
    void expect_failure(const CallHead& call) { pending_[call.tid] = {.call = call, .kind = CallClass::barrier}; }
    NameHistory& names() { return names_; }
    InputFiles& inputs() { return inputs_; }
    Repeats& repeats() { return changes_.repeats(); }
    // Whether a file is still open that a repeated open has created or emptied.
    [[nodiscard]] bool is_rewriting() const;
    // False if an open has turned out to be such an effect.
    bool complete(const Context&, HomeTid, int64_t result);
    // Before an open with O_CREAT, which must then find this very file. False if there is none.
    bool expect_existing(HomeTid, const std::string& path, const struct stat&);
    // A one-way open, which is always of a regular file or directory and for reading.
    bool admit_delegated_open(const Context&, int number);
    // Another call has run, which may have changed any descriptor or taken a lock.
    void forget_descriptors();

    // A new checkpoint stands here, but is not complete yet. The log then admits only what it can take back for both,
    // until one of the other two methods says which checkpoint counts. No call may be under way.
    void cut();
    void forget_before_cut();
    void remove_cut();
    [[nodiscard]] bool is_at_rest() const { return pending_.empty(); }

    std::optional<FileId> id_behind(const Context&, int number);
    // The regular file or directory behind a descriptor.
    std::optional<FileId> file_behind(const Context&, int number);
    // Whether a call on this descriptor would meet something that is to be taken back.
    bool concerns(const Context&, int number);
    [[nodiscard]] bool is_empty() const {
        return originals_.empty() && originals_before_cut_.empty() && changes_.is_empty() && pending_.empty();
    }
    [[nodiscard]] bool has_appended() const { return changes_.has_appended(); }
    // Empty if nobody else has used a changed file.
    std::string find_intrusion(const Context&);

    // Restores the files, and returns the descriptors that the deputy has to restore.
    Result<std::map<int, Original>> roll_back(const Context&);
    // Whether another supervisor could go on with it.
    [[nodiscard]] bool can_be_saved() const { return !has_appended() && pending_.empty(); }
    void save(Parcel&) const;
    void load(Parcel&);

private:
    struct Descriptor {
        enum class Kind : uint8_t { file, proc_file, harmless_device, other };
        Kind kind = Kind::other;
        int flags = 0;
        FileId id{};
        bool is_new = false;        // Its open file has been made since the checkpoint.
        bool is_rewritten = false;  // A second run creates or empties its file again.
        bool is_deleted = false;
        bool is_locked = false, is_checked_for_sharers = false, is_input = false;
        TrackedOffset* offset = nullptr;
    };
    struct Pending {
        CallHead call;
        CallClass kind = CallClass::barrier;
        TrackedOffset* offset = nullptr;
        AppendedFile* appended = nullptr;
        int64_t position = -1;  // Of a write. -1: at the end.
        bool is_repeated = false;
        std::string path;  // Of a repeated open.
    };
    struct Existing {
        FileId id{};
        UniqueFd path;  // It keeps a new file from getting the same inode number.
    };
    // What would keep a descriptor from being closed or given back.
    struct Obstacles {
        bool may_hold_lock = false, lacks_numbers = false;
        bool has_ofd_lock = false;  // It only keeps effects from being repeated.
    };
    static Descriptor describe(int file, bool is_served = false);
    Descriptor* look_up(const Context&, int number);
    Obstacles obstacles(const Context&);
    bool note_input(const Context&, int number, Descriptor&);
    bool rely_on_sharers(const Context&, int number, int copy);
    bool admit_close(const Context&, int number, bool is_repeated = false);
    bool admit_move(const Context&, Pending&, Descriptor&);
    bool admit_write(const Context&, Pending&, Descriptor&, Repeat);
    bool admit_repeated_move(const Context&, const CallHead&, Descriptor&);
    bool admit_lock(const Context&, int number, Descriptor&);
    bool explain_own_open(const Context&, int number);
    bool complete_repeated_open(const Context&, const Pending&, int number);
    bool complete_open(const Context&, const CallHead&, int number);
    [[nodiscard]] bool is_under_way(const std::function<bool(const Pending&)>&) const;

    std::map<int, Descriptor> known_;
    std::map<int, Original> originals_, originals_before_cut_;
    std::map<HomeTid, Pending> pending_;
    std::map<HomeTid, Existing> existing_;
    FileChanges changes_;
    NameHistory names_;
    InputFiles inputs_;
    std::optional<Obstacles> obstacles_;
    size_t kept_files_ = 0;
};

}  // namespace omx
