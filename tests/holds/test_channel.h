// The connection between a supervisor or worker and the test that steers its hold points (tests/harness/holds.py).
#pragma once
#include <string>
#include <string_view>

namespace omx {

class TestChannel {
public:
    // A worker keeps this descriptor through its sandbox.
    static constexpr int kWorkersDescriptor = 1000;

    // For a session, before it loses its view of the file system.
    static void connect_for_worker();
    // Waits for the reply, so the whole process stands still meanwhile. Empty if no test listens.
    std::string ask(std::string_view message);

private:
    int socket_ = -1;
};

}  // namespace omx
