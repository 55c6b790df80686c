// The memory of a process at home, as the thread that traces may use it. A page of a served file may have to come from
// its server. Such a page is read by another thread and never written, so an access to it may fall short.
#pragma once
#include "remote/process/records/guest_process_memory.h"

namespace omx {

class TraceeMemory : public ProcessMemory {
public:
    explicit TraceeMemory(HomeTid tid) : ProcessMemory(tid), thread_(tid) {}

    size_t read(GuestAddr from, std::span<std::byte> out) override;
    size_t write(GuestAddr to, View in) override;
    // Whether a page of this range belongs to a served file, and is not the process's own copy.
    [[nodiscard]] bool is_served(GuestAddr at, size_t bytes) const;

private:
    HomeTid thread_;
};

}  // namespace omx
