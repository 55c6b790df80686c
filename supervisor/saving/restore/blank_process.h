// A process of the job that is being restored. It stands in a ptrace stop of the job's init, and runs only the calls
// that are injected.
#pragma once
#include "loader/tracing/call_injector.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

struct BlankProcess {
    CallInjector calls;
    uint64_t vdso = 0;
    // Whose memory it has. That is its parent's at first, or none.
    const SavedProcess* saved = nullptr;
    const Image* image = nullptr;
    AddressRange scratch;

    // The seed, which has been seized and is about to execute the stub.
    static Result<BlankProcess> of_stub(HomePid);
    // Makes a process or a thread with that id.
    Result<BlankProcess> clone(pid_t id, uint64_t flags);
    // It runs on untraced, and ends with this wait status.
    void end(int wait_status);
};

// It passes over the stops for a new task and for SIGSTOP.
CallRunner& blank_runner();
// The next process or thread of this pid namespace gets that id, if it is free.
Status choose_next_id(pid_t);

}  // namespace omx
