#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "protocol/migration/migration_state.h"
#include "protocol/recorder/flight_log.h"
#include "protocol/wire/frames.h"

using namespace omx;

TEST_CASE("a flight recorder keeps the newest events in their order") {
    FlightRecorder recorder;
    for (int i = 0; i < 1000; i++) recorder.add({.id = i});
    REQUIRE(recorder.size() == FlightRecorder::kCapacity);
    CHECK(recorder[0].id == 1000 - FlightRecorder::kCapacity);
    CHECK(recorder[recorder.size() - 1].id == 999);
}

TEST_CASE("a flight record has the format of its sample") {
    FlightRecorder recorder;
    recorder.add({5'000'001'000, 4711, SYS_write, FlightEvent::call_post});
    recorder.add({5'000'020'000, 4711, SIGALRM, FlightEvent::stop_signal});
    recorder.add({5'000'300'000, 0, std::to_underlying(FrameType::leave), FlightEvent::frame});
    recorder.add({5'000'310'000, 4711, std::to_underlying(MigrationPhase::dumping), FlightEvent::incoming});
    recorder.add({5'004'000'000, 4711, 0, FlightEvent::migration_commit});
    const UniqueFd file(memfd_create("record", MFD_CLOEXEC));
    write_flight_record(file.get(), recorder, "supervisor");
    const auto text_of = [](const std::string& path) {
        return (std::stringstream() << std::ifstream(path).rdbuf()).str();
    };
    const auto build = std::filesystem::read_symlink("/proc/self/exe").parent_path().parent_path();
    const auto sample = (build / __FILE__).parent_path() / "../samples/flight-record-1.events";
    CHECK(text_of("/proc/self/fd/" + std::to_string(file.get())) == text_of(sample));
}

TEST_CASE("whatever bytes a crashed worker has left have a label") {
    for (unsigned event = 0; event < 256; event++)
        for (const uint16_t detail : {0, 10, 500, 65535})
            CHECK_FALSE(FlightLabel({.detail = detail, .event = static_cast<FlightEvent>(event)}).text().empty());
}

TEST_CASE("the first violation outlasts any number of later events") {
    FlightRecorder recorder;
    for (int i = 1; i < 2000; i++)
        recorder.add({.time_ns = i, .event = i % 700 == 0 ? FlightEvent::violation : FlightEvent::handover});
    CHECK(recorder.old_violation().time_ns == 700);
}
