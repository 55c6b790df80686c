// Taking the image of a guest on its node, wherever its threads stand: what its memory is made of here is this node's
// business (contents of home's files lie in memfds, home's vDSO is a page of ours), and the image says it in home's
// terms again.
#pragma once
#include "loader/dump/capture.h"
#include "loader/dump/captured_memory.h"
#include <functional>

namespace omx {

// The file of home whose content is in this file here; nullptr: none of home's.
using ContentFinder = std::function<const FileKey*(FileId)>;

// Memory that processes of one node share without a file. In an image its "file" names it: device 0, its inode here.
bool is_shared_anonymous(const MapsEntry&);
FileKey key_of_shared_memory(const MapsEntry&);
// Where such memory has been on a journey it is one of these.
constexpr const char* kSharedMemoryName = "omxsup-memory";
// A file of home's that guests have mapped shared, in the memfd that stands for it here.
bool is_shared_file(const MapsEntry&);
constexpr const char* kSharedFileName = "omxsup-shared";
// The empty memfd that stands for remote memory.
bool is_remote_memory(const MapsEntry&);
// System V shared memory. Its inode is its number, which may be a memfd's, too: so there is a bit more for us.
bool is_segment(const MapsEntry&);

// Its image has all but threads, pending signals and the exact brk.
struct GuestCapture : CapturedMemory {
    uint64_t scratch = 0;              // 64 bytes that the process may write to are here, for calls injected into it
};

// Whether memory that it shares stays shared, or becomes its own as it is now.
enum class Sharing : uint8_t { goes_on, ends };

// All threads of the process are in a ptrace stop; `through` is one of them that has not ended. `nodes`: mappings of
// ours in it that it will never miss.
Result<GuestCapture> capture_guest(HomePid, HomeTid through, const ContentFinder&, std::span<const AddressRange> nodes,
                                   Sharing);

}  // namespace omx
