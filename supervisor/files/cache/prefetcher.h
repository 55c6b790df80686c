// Decides what the node is sent besides the names that its guests have asked for. Sending a file's attributes costs
// home about a twentieth of a round trip, so a few misses in a directory pay for all its files.
#pragma once
#include <unordered_set>

#include "supervisor/files/cache/known_names.h"

namespace omx {

class Prefetcher {
public:
    explicit Prefetcher(KnownNames& names) : names_(names) {}

    // A guest has had to ask home for this regular file.
    void on_file(const std::string& path, const struct stat&, const WatchedFiles::Wish&);
    // It has opened this directory. A program that descends through descriptors is walking a tree.
    void on_directory(const std::string& path, bool descends);
    // It has asked for this directory's attributes.
    void on_directory_facts(const std::string& path, WatchedFiles::Wish);
    void forget() { directories_.clear(), asked_.clear(); }

private:
    struct Directory {
        unsigned misses = 0;
        unsigned fruitless = 0;  // Scans in a row that have found nothing to send.
        size_t polled = 0;       // Files of the last scan that the node keeps only for a few frames.
        bool is_opened = false, is_walked = false;
        std::optional<WatchedFiles::Wish> sent;  // How its files were.
    };
    struct Miss {
        std::string directory, name;
    };
    void send_along(const Miss&);
    [[nodiscard]] unsigned misses_to_send(const std::string& directory, const Directory&) const;
    // Both return how many files they have sent.
    size_t send_files(const std::string& directory, std::string_view first, const WatchedFiles::Wish&);
    size_t send_tree(const std::string& directory, const WatchedFiles::Wish&, size_t most, unsigned depth);

    KnownNames& names_;
    std::unordered_map<std::string, Directory> directories_;
    std::unordered_set<std::string> asked_;
    Miss last_, last_elsewhere_;
    size_t window_ = 0;    // Files that are sent ahead of a walk.
    unsigned streak_ = 0;  // Directories that have been opened below others whose files were sent.
};

}  // namespace omx
