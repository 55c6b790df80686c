// Resumes stopped guest threads and injects system calls into them. Its state is in each thread's record. It calls
// higher layers only through its hooks.
#pragma once
#include <functional>
#include <optional>

#include "remote/process/records/guest.h"

namespace omx {

// Runs when an injected call has returned.
using Then = std::function<void(GuestThread&, int64_t result)>;

class GuestInjector : GuestNames {
public:
    struct Hooks {
        std::function<bool(const Thread&)> has_to_clone;
        std::function<void(Process&, uint32_t nr, const CallArgs&, std::string_view why)> lose;
        std::function<void(Thread&, Resume)> rest;
    };

    explicit GuestInjector(Hooks hooks) : hooks_(std::move(hooks)) {}

    bool begin_injecting(Thread&);
    void end_injecting(Thread&, uint64_t rax);
    void on_injected_stop(Thread&, int status);
    void on_injected_call(Thread&, uint64_t notification, uint32_t nr);
    void resume(Thread&, Resume = {});
    void rerun_held_call(Thread&);
    void skip_held_call(Thread&, int64_t result);

private:
    Hooks hooks_;
};

void kill_guest(GuestProcess&);
void inject(GuestThread&, uint64_t nr, const CallArgs&, Then);
void put_in_front_of_held_call(GuestThread&);

}  // namespace omx
