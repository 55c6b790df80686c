// Home's half of protocol/metadata/names.h: what the node has been told of names of files, and whether that still holds.
//
// A name that is told of is watched from before it is looked at, by its directory (inotify(7)): the kernel queues the event within
// the very call that changes it. Whoever has seen the change can only let the node hear of it through home, and home looks at the
// queue ahead of each frame. So the node may be late by the clock, as any look that began a moment earlier, and never by what
// anybody has told it.
#pragma once
#include <sys/stat.h>

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "loader/procfs/maps.h"
#include "protocol/metadata/name_tree.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class KnownNames {
public:
    // `has_no_writer` is asked of a watched file that has just been opened.
    explicit KnownNames(std::function<bool(const std::string&)> has_no_writer = {}) : has_no_writer_(std::move(has_no_writer)) {}
    // A process that sees what we see has asked this, in that working directory.
    void asked(std::string_view path, const std::string& directory, const NameQuestion&, bool users_files = false);
    bool is_watched(const std::string& directory) const { return directories_.contains(directory) && directories_.at(directory).watch >= 0; }
    // The attributes of a file are not cached while the node may have writes to it on their way.
    void note_writer(FileId, bool begins);
    bool in_use() const { return static_cast<bool>(changes_); }
    void may_use(HomePid pid, const std::string& directory) { news_.pid = pid, news_.directory = directory; }
    // Of a file or directory at `path`, which has no link on its way and has been asked for. True: from now on the name is taken back when somebody
    // writes to it, or changes what is said of it. As long as these facts can hold, that is.
    bool watches(const std::string& path, const struct stat& facts);
    // Looks what has changed. Costs one system call if nothing has, and none before anything was told.
    void look();
    int changes() const { return changes_.get(); }       // readable when there is something to look at, but for mounts
    bool has_news() const { return news_.afresh || news_.moved || news_.pid.value || !news_.told.empty(); }
    // Since the last time, in order.
    NamesFrame take_news() { return std::exchange(news_, {}); }
    // Another node has the job now, which knows nothing.
    void forget();

private:
    struct Directory {
        int watch = -1;
        unsigned asked = 0;       // for names in it that weren't told of yet
        unsigned asks_to_list = 0;         // by its size: to tell of all costs as much as some questions
        unsigned asked_for_facts = 0;      // of files in it
        bool is_listed = false, has_facts = false;
        unsigned changed = 0;     // names in it, since it was listed
        bool is_read_unseen = true;        // its facts change whenever somebody reads it
        bool keeps_links = true;           // else who follows one of them may be refused (fs.protected_symlinks)
    };
    bool begin();
    bool look_at(const std::string& path);
    static bool names_are_plain(const std::string& directory, const struct statx&);
    Directory* watched(const std::string& path);
    bool list(const std::string& path);
    void tell(const std::string& directory, std::vector<ToldName>, bool is_all = false);
    void take_back(const std::string& directory, std::string_view name, bool is_directory);
    void stop_watching(const std::string& path);
    void stop_watching_files(const std::string& path);
    void on_change(const std::string& directory, uint32_t what, std::string_view name);
    void read_changes();
    std::optional<Directory> may_tell_of(uint64_t mount);
    bool hold_for_now(const struct stat&);
    void tell_facts(const std::string& directory);
    void tell_facts_of_file(const std::string& path, bool users_files);
    void tell_facts_of_all(const std::string& directory);
    std::optional<ToldName> watched_facts(const std::string& path, bool users_files);
    bool watch_file(const std::string& path, const struct stat&, uint32_t also);
    void drop_facts(const std::string& directory);

    UniqueFd changes_, mounts_;               // inotify; mountinfo, which can be polled (proc(5))
    std::unordered_map<uint64_t, Directory> ordinary_;   // by mount, of file systems that only this kernel changes
    std::chrono::system_clock::time_point facts_hold_until_ = std::chrono::system_clock::time_point::max();
    bool mounts_known_ = false, gave_up_ = false;
    unsigned questions_ = 0;
    NameTree tree_;                           // as the node has it
    std::map<std::string, Directory> directories_;
    std::unordered_map<int, std::vector<std::string>> paths_;       // by watch: one directory may lie at several places
    struct File { int watch; FileId id; uint32_t also; };
    std::map<std::string, File> files_;       // that are watched themselves
    std::map<FileId, int> watches_;           // of those
    std::multiset<FileId> written_;
    std::function<bool(const std::string&)> has_no_writer_;
    std::unordered_set<std::string> busy_;    // directories that aren't worth a list
    std::unordered_set<std::string> asked_for_facts_;
    NamesFrame news_;
};

}  // namespace omx
