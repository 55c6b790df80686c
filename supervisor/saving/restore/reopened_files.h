// The files of a job that is being restored, as descriptors of its init. Each is opened or made when it is first
// needed, and the job's processes take their copies from here.
#pragma once
#include <map>

#include "supervisor/saving/file/save_reader.h"

namespace omx {

class ReopenedFiles {
public:
    ReopenedFiles(SaveReader& reader, TransferMeter& meter) : reader_(reader), meter_(meter) {}

    Result<int> for_mapping(uint32_t object, bool is_written);
    // With its flags, offset and locks.
    Result<int> open_file(uint32_t index);
    // Gives unnamed files their modes and seals, once all is mapped and opened.
    Status seal();

private:
    Result<UniqueFd> make_unnamed(const SavedUnnamedFile&);
    Result<UniqueFd> make_library(const SavedLibrary&);
    Result<int> shared_inode(uint32_t object);
    Result<UniqueFd> open_object(const SavedOpenFile&);

    SaveReader& reader_;
    TransferMeter& meter_;
    std::map<std::pair<uint32_t, bool>, UniqueFd> objects_;  // The flag means writable, or a socket pair's second end.
    std::map<uint32_t, UniqueFd> files_;
};

struct flock as_record_lock(const SavedLock&);

}  // namespace omx
