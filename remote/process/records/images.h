// A process on its way in: its image, and the file contents that it waits for.
#pragma once
#include "loader/restore/restore.h"
#include "remote/files/contents/contents.h"
#include "remote/files/contents/lazy_files.h"

namespace omx {

struct Restore {
    HomePid pid;
    HomeTid tid;                         // the thread that waits at its execve, if is_exec
    bool is_exec = false, arrives = false;
    int64_t monotonic = 0;               // as in the frame, if it arrives
    uint64_t serial = 0;
    Bytes body;                          // what the image's views point into
    Image image;
    std::vector<SharedFd> files;         // as image.files
    std::vector<std::shared_ptr<LazyFile>> lazy;   // likewise; null: it is here as a whole
    std::vector<AddressRange> in_place;  // of its memory: see ArrivingRooms
    size_t missing = 0;
    bool begun = false;                  // is_exec: its thread executes the stub already, and the image comes behind that
    bool complete = false;
    std::optional<Plan> plan;
};

}  // namespace omx
