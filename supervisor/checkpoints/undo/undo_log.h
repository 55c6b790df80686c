// What a guest has done at home since its checkpoint, as far as that can be taken back
// (docs/internals/checkpoints.md#the-undo-log). Each call is put to admit() before it runs, and to complete()
// afterwards. undo_log.cc has the rules for descriptors, and undo_log_closes.cc those for closing them. Those for the
// guest's own files are in undo_log_files.cc, and those for effects that stay at a rollback in undo_log_repeats.cc.
#pragma once
#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"
#include "supervisor/checkpoints/effects/call_classes.h"
#include "supervisor/checkpoints/effects/file_calls.h"
#include "supervisor/checkpoints/effects/input_files.h"
#include "supervisor/checkpoints/effects/name_history.h"
#include "supervisor/checkpoints/undo/file_changes.h"
#include "supervisor/checkpoints/undo/own_names.h"
#include "supervisor/checkpoints/undo/process_changes.h"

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
        // A change to a file is left in place if it later turns out that it cannot be taken back.
        bool repeats_files = false;
        bool has_own_root = false;
        // A rollback would start the program from its beginning.
        bool begins_again = false;
    };
    struct Original {
        UniqueFd file;  // Invalid if the descriptor was not open.
        bool closes_on_exec = false;
        // Somebody may wait for the guest's close, which our copy delays.
        bool delays_close = false;
        bool is_regular = false;
        // The open file has ended, and `file` has O_PATH. A rollback opens it again in this way.
        struct Reopening {
            int flags = 0;
            int64_t offset = 0;
        };
        std::optional<Reopening> reopening;
    };
    // What the deputy has to restore.
    struct Restoration {
        std::map<int, Original> descriptors;
        ProcessChanges process;
    };
    using Paths = std::span<const CallPath>;

    // False if the call has an effect that cannot be taken back.
    bool admit(const Context&, const CallHead&, CallClass, Paths = {});
    // For a call that has not been admitted: whether it leaves a directory or an empty file, on which others may rely.
    bool publishes_name(const CallHead&);
    // For a call whose effect stays at a rollback. False if that would leave something else wrong.
    bool admit_repeated(const Context&, const CallHead&, Paths);
    // For a call that has no effect if it fails. `complete` reports its success.
    bool expect_failure(const CallHead&);
    // A one-way open, which is always of a regular file or directory and for reading.
    bool admit_delegated_open(const Context&, int number);
    // False if the call has turned out to have such an effect. `pair` has the descriptors of a pipe or a socket pair.
    bool complete(const Context&, HomeTid, int64_t result, std::span<const int> pair = {});
    // For every call with paths, when it is complete. False if there are too many.
    bool note_lookups(const Context&, const CallHead&, Paths, const LookupAnswer&);
    // Another call has run, which may have changed any descriptor or taken a lock.
    void forget_descriptors();

    InputFiles& inputs() { return inputs_; }
    [[nodiscard]] const InputFiles& inputs() const { return inputs_; }
    Repeats& repeats() { return changes_.repeats(); }
    // Whether a second run may read back what the first has written to this descriptor, or with -1 to any file.
    bool may_read_back(const Context&, int number);
    // Whether a second run would make the file at this path again.
    [[nodiscard]] bool is_made_again(const Context&, const CallHead&, const CallPath&) const;
    // Whether a file is still open that a second run would create or empty again, and that may have to stay.
    [[nodiscard]] bool is_rewriting() const;

    // Whether a descriptor that the guest has closed is still open here, and no other process keeps it open anyway.
    [[nodiscard]] bool delays_close(HomePid) const;
    [[nodiscard]] bool may_delay_close() const;
    // Whether the guest could tell that by such a call.
    [[nodiscard]] bool would_notice_delayed_close(HomePid, uint32_t nr, CallClass) const;

    // A new checkpoint stands here, but is not complete yet. The log then admits only what it can take back for both,
    // until one of the other two methods says which checkpoint counts. No call may be under way.
    void cut();
    void forget_before_cut();
    void remove_cut();
    [[nodiscard]] bool is_at_rest() const { return pending_.empty(); }

    // The regular file, directory or harmless device behind a descriptor.
    std::optional<FileId> file_behind(const Context&, int number);
    [[nodiscard]] bool is_own_stream(int number) const;
    // Whether a call on this descriptor would meet something that is to be taken back.
    bool concerns(const Context&, int number);
    [[nodiscard]] bool is_empty() const;
    // Empty if nobody else has used a changed file. It looks only at what inotify and the descriptors show.
    std::string find_intrusion(const Context&);
    // Looks at the names that the guest has made, and at up to `most` of its inputs.
    Status check_some(const Context&, size_t most);

    Result<Restoration> roll_back(const Context&);
    // Whether another supervisor could go on with it.
    [[nodiscard]] bool can_be_saved() const;
    void save(Parcel&) const;
    void load(Parcel&);

private:
    struct Descriptor {
        // An object of the guest's own has no name, and ends when a rollback closes its descriptors.
        enum class Kind : uint8_t { file, proc_file, harmless_device, own_file, own_stream, new_socket, other };
        Kind kind = Kind::other;
        int flags = 0;
        FileId id{};
        bool is_new = false;        // Its open file has been made since the checkpoint.
        bool is_rewritten = false;  // A second run creates or empties its file again, and the file may have to stay.
        bool is_deleted = false;
        bool is_checked_for_sharers = false, is_input = false;
        TrackedOffset* offset = nullptr;

        [[nodiscard]] bool can_write() const { return (flags & O_ACCMODE) != O_RDONLY; }
        [[nodiscard]] bool is_own_object() const { return kind == Kind::own_file || kind == Kind::own_stream; }
    };
    // It runs if the call has succeeded, and returns false if the call has had an effect after all.
    using OnSuccess = std::function<bool(const Context&, int64_t result)>;
    struct Pending {
        CallHead call;
        CallClass kind = CallClass::barrier;
        TrackedOffset* offset = nullptr;
        WrittenFile* written = nullptr;
        int64_t position = -1;  // Of a write. -1: at the end.
        bool is_repeated = false;
        OnSuccess on_success;
    };
    // What would keep a descriptor from being closed or given back.
    struct Obstacles {
        bool may_hold_lock = false, lacks_numbers = false;
        bool has_ofd_lock = false;  // It only keeps effects from being repeated.
    };

    static Descriptor describe(int file, bool is_served = false);
    Descriptor* look_up(const Context&, int number);
    Descriptor* add_opened(const Context&, int number);
    Obstacles obstacles(const Context&);
    bool expect(const CallHead&, CallClass, OnSuccess);
    bool note_input(const Context&, int number, Descriptor&);
    bool rely_on_sharers(const Context&, int number, int copy);
    bool admit_on_descriptor(const Context&, const CallHead&, CallClass);
    bool is_last_descriptor_of_marker(int number);
    bool admit_close(const Context&, int number);
    bool complete_close(const Context&, int number);
    bool let_close_happen(const Context&, int number, const Descriptor&);
    bool admit_move(const Context&, Pending&, Descriptor&);
    bool admit_write(const Context&, Pending&, Descriptor&);
    bool complete_object(const Context&, const CallHead&, int number);
    [[nodiscard]] bool is_under_way(const std::function<bool(const Pending&)>&) const;
    [[nodiscard]] bool has_delayed_close(HomePid, const std::function<bool(const Original&)>& counts) const;

    Status reopen_closed_files();

    bool admit_open(const Context&, const CallHead&, Paths);
    bool admit_creation(const Context&, const CallHead&, const CallPath&);
    bool admit_emptying(const Context&, const CallHead&, const CallPath&, const struct stat&);
    bool admit_file_change(const Context&, const CallHead&, Paths);
    bool admit_new_name(const Context&, const CallHead&, Paths);
    bool admit_removal(const Context&, const CallHead&, const CallPath&);
    bool admit_rename(const Context&, const CallHead&, Paths);
    bool admit_attributes(const CallHead&, FileId);
    bool admit_content_change(const Context&, const CallHead&, Descriptor&);
    bool complete_open(const Context&, int number);
    bool explain_own_open(const Context&, int number);
    WrittenFile* adopt(const Context&, int number, WrittenFile::Content, bool may_repeat);
    std::optional<FileId> own_name_at(const NamePlace&);
    void forget_written(FileId);
    void bypass_link(const Context&, const CallHead&, const CallPath&, const NamePlace&);
    bool drop_name(const NamePlace&, FileId);

    static std::string plain_path(const Context&, const CallHead&, const CallPath&);
    static bool may_stay(const Context&, const CallHead&, const CallPath&);
    void release_kept_files();
    bool keep_own_files();
    bool admit_repeated_open(const Context&, const CallHead&, const CallPath&);
    bool admit_repeated_rename(const Context&, const CallHead&, Paths);
    bool admit_repeated_move(const Context&, const CallHead&, Descriptor&);
    bool keep_opened(int number, const std::string& path, bool is_rewritten);

    std::map<int, Descriptor> known_;
    std::map<int, Original> originals_, originals_before_cut_;
    std::map<HomeTid, Pending> pending_;
    FileChanges changes_;
    OwnNames own_names_;
    NameHistory repeated_names_;
    ProcessChanges process_, process_before_cut_;
    InputFiles inputs_;
    std::optional<Obstacles> obstacles_;
    size_t kept_files_ = 0;
};

}  // namespace omx
