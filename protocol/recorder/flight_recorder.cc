#include "protocol/recorder/flight_recorder.h"

#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

#include <csignal>
#include <ctime>
#include <new>

#include "protocol/base/clocks.h"
#include "protocol/wire/frame_type.h"

namespace omx {

namespace {

FlightRecorder private_recorder;
FlightRecorder* recorder = &private_recorder;
void (*echo_event)(const FlightEntry&) = nullptr;

FlightEvent event_of_stop(int status) {
    if (!WIFSTOPPED(status)) return FlightEvent::stop_gone;
    switch (status >> 16) {
        case PTRACE_EVENT_FORK:
        case PTRACE_EVENT_VFORK:
        case PTRACE_EVENT_CLONE:
            return FlightEvent::stop_clone;
        case PTRACE_EVENT_EXEC:
            return FlightEvent::stop_exec;
        case PTRACE_EVENT_EXIT:
            return FlightEvent::stop_exit;
        case PTRACE_EVENT_SECCOMP:
            return FlightEvent::stop_seccomp;
        case PTRACE_EVENT_STOP:
            return FlightEvent::stop_interrupt;
        default:
            break;
    }
    if (WSTOPSIG(status) == (SIGTRAP | 0x80)) return FlightEvent::stop_syscall;
    return WSTOPSIG(status) == SIGTRAP ? FlightEvent::stop_trap : FlightEvent::stop_signal;
}

}  // namespace

const FlightRecorder& flight_recorder() { return *recorder; }

void share_flight_recorder() {
    void* memory = mmap(nullptr, sizeof(FlightRecorder), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory != MAP_FAILED) recorder = new (memory) FlightRecorder();
}

void echo_events(void (*echo)(const FlightEntry&)) { echo_event = echo; }

void record_event(FlightEvent event, pid_t id, uint32_t detail) {
    const FlightEntry entry{read_clock(CLOCK_MONOTONIC).count(), id, static_cast<uint16_t>(detail), event};
    recorder->add(entry);
    if (echo_event) echo_event(entry);
    if (observe_event) observe_event(entry);
}

FlightEntry entry_of_stop(pid_t tid, int status) {
    const auto event = event_of_stop(status);
    const int signal = event == FlightEvent::stop_signal ? WSTOPSIG(status) : 0;
    return {.id = tid, .detail = static_cast<uint16_t>(signal), .event = event};
}

void record_stop(pid_t tid, int status) {
    const auto entry = entry_of_stop(tid, status);
    record_event(entry.event, tid, entry.detail);
}

void record_frame(FrameType type) {
    switch (type) {
        case FrameType::call:
        case FrameType::reply:
        case FrameType::pages:
        case FrameType::pages_ahead:
        case FrameType::file_data:
        case FrameType::delegation:
        case FrameType::seen:
            return;
        default:
            record_event(FlightEvent::frame, 0, static_cast<uint32_t>(type));
    }
}

}  // namespace omx
