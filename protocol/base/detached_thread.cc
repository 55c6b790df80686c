#include "protocol/base/detached_thread.h"

#include <pthread.h>

#include <csignal>
#include <memory>

namespace omx {

bool start_detached_thread(std::function<void()> work) {
    using Work = std::function<void()>;
    constexpr size_t kStackBytes = 512 << 10;
    sigset_t all;
    sigfillset(&all);
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    pthread_attr_setstacksize(&attributes, kStackBytes);
    pthread_attr_setsigmask_np(&attributes, &all);
    auto run = [](void* given) -> void* {
        const std::unique_ptr<Work> owned(static_cast<Work*>(given));
        (*owned)();
        return nullptr;
    };
    auto* given = new Work(std::move(work));
    pthread_t thread{};
    bool has_started = pthread_create(&thread, &attributes, run, given) == 0;
    if (!has_started) delete given;
    pthread_attr_destroy(&attributes);
    return has_started;
}

}  // namespace omx
