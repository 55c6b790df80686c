#pragma once
#include "protocol/metadata/file_ahead.h"
#include "remote/cache/contents.h"
#include <chrono>

namespace omx {

// What home has sent along about the file that a guest is about to read (read_ahead.cc).
struct Ahead {
    int number = -1;                             // its descriptor
    HomeTid tid;                                 // who has it
    std::optional<struct stat> facts;            // until it has been read: that changes them
    int64_t size = 0;                            // of a regular file
    std::optional<int64_t> position;             // since it was opened: a read alone doesn't tell where it began
    Bytes beginning;
    bool is_whole = false;                       // that is all of it
    int64_t untold = 0;                          // bytes of it that were read here: home's file must follow
    bool at_end = false;
    bool is_directory = false;                   // then `beginning` is the list of what is in it
    size_t listed = 0;                           // bytes of that which have been read here …
    std::optional<uint64_t> list_goes_on;        // … and where home's file must follow to
    bool plain = false;                          // a file or directory as others
    int32_t flags = 0, flags_at_home = 0;        // F_GETFL
    std::optional<bool> close_on_exec;           // F_GETFD
    bool read_only = false;                      // and a file: to close it can't fail
    struct Library {
        FileKey file;
        bool executable = false;
        SharedFd content;                        // since it was first mapped
        bool installed = false;                  // at `number`
    };
    std::optional<Library> lib;
    std::chrono::steady_clock::time_point until{};
};

}  // namespace omx
