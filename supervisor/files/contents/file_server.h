// Owns the handles of the files that guests map, by which the node reads their contents.
#pragma once
#include <algorithm>
#include <functional>
#include <set>
#include <unordered_map>
#include <vector>

#include "supervisor/files/contents/file_lookups.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class ServedFile;

struct NamedFile {
    UniqueFd fd;
    std::weak_ptr<UniqueFd> reader;
    std::shared_ptr<ServedFile> served;
    bool fetched = false;  // It has been counted in the statistics.

    // As pread, for a file that is not served.
    ssize_t read(uint64_t offset, Bytes& to) const;
};

struct FileServerDeps {
    Link& link_;
    JobStats& stats_;
    KeptFiles& kept_;
    ProcessTable& table_;
    NodeSession& session_;
};

class FileServer : FileServerDeps, DeputyNames {
public:
    FileServer(const FileServerDeps& deps, uint64_t most_files) : FileServerDeps(deps), most_files_(most_files) {}

    void join(MigrationRegistry&);
    // The node must be sent the key at once, because only its file_done releases the handle.
    Result<FileKey> register_file(HomePid, UniqueFd);
    // The handle is released again if the process ends, or stays, before its image is sent.
    Result<FileKey> register_for_image(HomePid, UniqueFd);
    void note_image_sent(HomePid pid) { unsent_.erase(pid); }
    void release_unsent(HomePid);
    FileLookups& lookups() { return lookups_; }
    // `file` is open on a file that some process can write. For a served one it has O_PATH.
    void note_writer(int file);
    void ask_what_is_mapped(const Process&);
    void on_what_is_mapped(uint64_t question, std::string_view maps);
    // Counts a read by the node. Null if the handle is unknown.
    const NamedFile* begin_read(uint64_t handle);
    void on_file_done(const FileDone& done) { release_file(done.handle); }
    void on_unmapped(FileId);
    const auto& named_files() const { return files_; }
    // Shared memory takes its names from the same counter as files.
    uint64_t& next_handle() { return next_file_; }
    void release_file(uint64_t handle);
    void drop_files() { files_.clear(); }

private:
    uint64_t most_files_;

    std::unordered_map<uint64_t, NamedFile> files_;              // By handle.
    std::unordered_map<HomePid, std::vector<uint64_t>> unsent_;  // The handles in each image that the node lacks.
    uint64_t next_file_ = 1;
    FileLookups lookups_;
};

bool is_steady(int file);

}  // namespace omx
