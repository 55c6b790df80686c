// The long writes (supervisor/process/blocked_calls/long_writes.h) with which a process leaves home, as most stages of
// a pipeline do. Each goes on in a frame on its thread's stack. Only the node sees the thread in that frame, so a
// migration that fails has nothing to undo.
#pragma once
#include <map>

#include "loader/image/image.h"
#include "supervisor/process/blocked_calls/long_writes.h"

namespace omx {

struct DeputyProcess;

class UnfinishedWrites {
public:
    // Puts each stopped thread back where its write was interrupted.
    static void rewind(DeputyProcess&);
    // Before the process's memory is captured.
    Status write_frames(const DeputyProcess&);
    // Keeps in a thread's state that it was woken in a write, in case it goes on at home.
    void mark(ThreadState&) const;
    // The image as the node gets it.
    Bytes encode(Image&) const;

private:
    std::map<HomeTid, user_regs_struct> in_frames_;  // Their `rip` counts from the start of our vDSO.
};

}  // namespace omx
