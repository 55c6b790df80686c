// Home's half of protocol/metadata/names.h: what the node has been told of names of files, and whether that still holds.
//
// A name that is told of is watched from before it is looked at, by its directory (inotify(7)): the kernel queues the event within
// the very call that changes it. Whoever has seen the change can only let the node hear of it through home, and home looks at the
// queue ahead of each frame. So the node may be late by the clock, as any look that began a moment earlier, and never by what
// anybody has told it.
#pragma once
#include <chrono>
#include <map>
#include <unordered_set>

#include "loader/procfs/maps.h"
#include "protocol/metadata/name_tree.h"
#include "supervisor/files/cache/polled_names.h"
#include "supervisor/files/cache/watched_files.h"
#include "supervisor/files/containers/container_views.h"
#include "supervisor/files/containers/image_directory.h"

namespace omx {

class KnownNames {
public:
    using Wish = WatchedFiles::Wish;

    KnownNames(PinnedFiles& pins, Inotify& changes, std::function<MountTable()> read_mounts = MountTable::of_this_process)
        : pins_(pins), changes_(changes), read_mounts_(std::move(read_mounts)) {}
    // Tells the names on the way. `from`: where a relative path begins.
    NameTree::Found walk(std::string_view path, const std::string& from, bool follows);
    // A guest has had to ask home for this file. It is told if it is likely to be asked for again.
    void note_request(const std::string& path, const Wish&, const std::function<bool(FileId)>& must_not_open = {});
    // Tells the attributes of a regular file in a directory that has been walked to.
    void tell_file(const std::string& path, const Wish&);
    // Likewise of a directory, with its entries if it is pinned. False: they wouldn't hold.
    bool tell_directory(const std::string& path, const Wish&);
    // Whether the node would hear that it has moved.
    bool is_watched(const std::string& directory);
    bool is_listed(const std::string& path) const { return directories_.contains(path) && directories_.at(path).is_listed; }
    bool is_local(uint64_t mount);
    bool in_use() const { return changes_.fd() >= 0; }
    bool holds_anything() const { return !directories_.empty(); }
    // Looks what has changed. Costs one system call if nothing has, one more for each polled name, and none before
    // anything was told.
    void look();
    uint64_t moves() const { return news_.moves; }
    bool has_news() const { return news_.afresh || news_.moves != moves_told_ || !news_.told.empty() || pins_.has_news(); }
    // Since the last time, in order; nullopt: there is none.
    std::optional<NamesFrame> take_news();
    void forget();
    // The containers whose names it tells too.
    ContainerViews& views() { return views_; }
    // How many walks have ended at something in an image that is not known yet.
    uint64_t misses_in_images() const { return misses_in_images_; }
    // It is called when the file threads have found names of an image.
    void on_late_news(std::function<void()> call) { on_late_news_ = std::move(call); }

private:
    using Clock = std::chrono::steady_clock;
    // How a change of a directory's names is noticed.
    enum class Check : uint8_t { none, inotify, polling, needless };
    struct Directory {
        Check check = Check::none;
        int watch = -1;
        MountTraits mount;
        uint64_t bytes = 0;
        int64_t changed_ns = 0;   // its ctime: as the node has it
        unsigned asked = 0;       // for names in it that weren't told of yet
        bool is_listed = false, has_facts = false;
        timespec accessed{};      // as the node has it
        unsigned reads_seen = 0;  // reads and writes of its files, since its own times are watched
        uint8_t permits = 0;
        PinId pin = 0;
        unsigned changed = 0;     // names in it, since it was listed
        bool keeps_links = true;  // else who follows one of them may be refused (fs.protected_symlinks)
        std::shared_ptr<ImageDirectory> image{};
    };
    struct Question { std::string path, from; bool follows; };
    bool begin();
    bool is_wanted_from_image(const NameTree::Found&);
    void on_image_news(const std::string& path, ImageDirectory::News);
    void on_view_end(const ContainerView&);
    bool look_at(const std::string& path);
    static bool names_are_plain(const std::string& directory, const struct statx&);
    bool start_polling(const std::string& path, const MountedPath&, const struct statx&, const Directory& parent);
    Directory* entered(const std::string& path);
    Directory* watched(const std::string& path);
    bool list(const std::string& path, View entries);
    Bytes entries_of(const std::string& directory);
    void make_room(bool pinned);
    void tell(const std::string& directory, std::vector<ToldName>, bool is_all = false);
    void take_back(const std::string& directory, std::string_view name, bool is_directory);
    void take_back_directory(const std::string& path);
    void take_back_file(const std::string& path);
    void stop_watching(const std::string& path);
    void on_change(const std::string& directory, uint32_t what, std::string_view name);
    void on_use(const std::string& directory, bool is_itself);
    void on_event(int watch, uint32_t mask, std::string_view name);
    const MountTable& mounts();
    void drop_facts(const std::string& directory);

    PinnedFiles& pins_;
    Inotify& changes_;
    std::function<MountTable()> read_mounts_;
    UniqueFd mount_changes_;                  // mountinfo, which can be polled (proc(5))
    std::optional<MountTable> mounts_;
    Clock::time_point last_asked_;
    unsigned questions_ = 0;
    NameTree tree_;                           // as the node has it
    std::map<std::string, Directory> directories_;
    std::unordered_map<int, std::vector<std::string>> paths_;       // by watch: one directory may lie at several places
    WatchedFiles files_{pins_, changes_};
    PolledNames polled_;
    std::unordered_set<std::string> busy_;    // directories that aren't worth a list
    std::unordered_set<std::string> requested_;
    NamesFrame news_;
    uint64_t moves_told_ = 0;
    ContainerViews views_{std::bind_front(&KnownNames::on_view_end, this)};
    std::vector<Question> unanswered_;        // they have ended in an image, and go on when more of that is known
    uint64_t misses_in_images_ = 0;
    std::vector<PinId> ended_image_pins_;
    std::function<void()> on_late_news_;
};

}  // namespace omx
