#include <doctest/doctest.h>
#include <unistd.h>

#include <thread>

#include "supervisor/base/os/task_origins.h"

using namespace omx;

TEST_CASE("a task's origin does not depend on the task before it") {
    TaskOrigins origins;
    for (int round = 0; round < 2; round++) {
        std::thread([&] { CHECK(origins.of(HomeTid(gettid())).process.value == getpid()); }).join();
        CHECK(origins.of(HomeTid(getpid())).parent.value == getppid());
        CHECK(origins.of(HomeTid(1)).process.value == 1);
    }
    CHECK(origins.of(HomeTid(INT32_MAX)).process.value == 0);
}
