#include "protocol/recorder/flight_log.h"

#include <fcntl.h>
#include <sys/random.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <csignal>
#include <cstdlib>
#include <optional>
#include <utility>

#include "protocol/base/result.h"
#include "protocol/migration/migration_state.h"
#include "protocol/migration/process_activity.h"
#include "protocol/syscalls/table.h"
#include "protocol/wire/frame_type.h"

namespace omx {

namespace {

constexpr int kFormatVersion = 1;

constexpr std::array kNames{"call.queue",
                            "call.post",
                            "call.finish",
                            "call.direct",
                            "call.interrupt",
                            "call.step_aside",
                            "call.take_up",
                            "call.give_back",
                            "call.hold_reply",
                            "call.keep",
                            "call.answer",
                            "call.drop",
                            "errand.post",
                            "guest.forward",
                            "guest.leave_call",
                            "guest.finish",
                            "violation",
                            "errand.finish",
                            "thread.prepare",
                            "thread.ready",
                            "thread.rest",
                            "thread.resume",
                            "thread.end",
                            "guest.rest",
                            "guest.resume",
                            "stop.clone",
                            "stop.exec",
                            "stop.exit",
                            "stop.seccomp",
                            "stop.interrupt",
                            "stop.syscall",
                            "stop.trap",
                            "stop.gone",
                            "migration.commit",
                            "handover",
                            "stop.signal",
                            "frame",
                            "process",
                            "exit",
                            "outgoing",
                            "incoming",
                            "relay",
                            "checkpoint",
                            "source"};
static_assert(kNames.size() == std::to_underlying(FlightEvent::source) + 1);

// Empty if the detail has no name. A crashed worker may have left any bytes, so nothing is trusted.
std::string_view name_of_detail(const FlightEntry& entry) {
    if (entry.event <= FlightEvent::violation) return call_name(entry.detail);
    if (entry.event == FlightEvent::frame) return name(static_cast<FrameType>(entry.detail));
    if (entry.event == FlightEvent::activity && entry.detail < kActivityNames.size())
        return kActivityNames[entry.detail];
    if (entry.event == FlightEvent::exit_stage && entry.detail < kExitStageNames.size())
        return kExitStageNames[entry.detail];
    const bool is_phase = entry.event >= FlightEvent::outgoing && entry.event <= FlightEvent::source &&
                          entry.detail <= std::to_underlying(MigrationPhase::resuming);
    return is_phase ? name(static_cast<MigrationPhase>(entry.detail)) : "";
}

template <class... Arguments>
void print(int fd, fmt::format_string<Arguments...> format, Arguments&&... arguments) {
    std::array<char, PATH_MAX> line{};
    const auto size = fmt::format_to_n(line.data(), line.size(), format, std::forward<Arguments>(arguments)...).size;
    [[maybe_unused]] const auto written = write(fd, line.data(), std::min(size, line.size()));
}

// A supervisor works in "/", so only an absolute path means what the user meant.
const char* directory_in(const char* variable) {
    const char* path = std::getenv(variable);
    return path && path[0] == '/' ? path : nullptr;
}

std::optional<FlightLog> own_log;

}  // namespace

FlightLabel::FlightLabel(const FlightEntry& entry) {
    const size_t index = std::to_underlying(entry.event);
    const std::string_view event = index < kNames.size() ? kNames[index] : "unknown";
    const auto detail = name_of_detail(entry);
    const auto put = [this](auto format, auto... parts) {
        size_ = fmt::format_to_n(text_.data(), text_.size(), fmt::runtime(format), parts...).size;
    };
    if (!detail.empty())
        put("{}:{}", event, detail);
    else if (entry.detail != 0)
        put("{}:{}", event, entry.detail);
    else
        put("{}", event);
    size_ = std::min(size_, text_.size());
}

void write_flight_record(int fd, const FlightRecorder& recorder, std::string_view role) {
    print(fd, "omxsup flight record, version {}: the last {} of {} events of a {}\n", kFormatVersion, recorder.size(),
          recorder.total(), role);
    auto print_entry = [fd](const FlightEntry& entry) {
        const auto microseconds = entry.time_ns / 1000;
        print(fd, "{}.{:06} {:>7} {}\n", microseconds / 1'000'000, microseconds % 1'000'000, entry.id,
              FlightLabel(entry).text());
    };
    if (recorder.old_violation().time_ns) print_entry(recorder.old_violation());
    for (size_t i = 0; i < recorder.size(); i++) print_entry(recorder[i]);
}

FlightLog::FlightLog(std::string_view role) : role_(role) {
    const char* path = directory_in("OMXSUP_EVENT_DIR");
    is_requested_ = path != nullptr;
    if (!path) path = directory_in("TMPDIR");
    path_ = path ? path : "/tmp";
}

void FlightLog::open_directory() { directory_.reset(open(path_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC)); }

void FlightLog::save(int messages) const {
    if (flight_recorder().total() == 0) return;
    std::signal(SIGXFSZ, SIG_IGN);  // A supervisor inherits its command's limit on the size of files.
    uint32_t suffix = 0;
    [[maybe_unused]] const auto got = getrandom(&suffix, sizeof suffix, GRND_NONBLOCK);
    std::array<char, 64> name{};
    fmt::format_to_n(name.data(), name.size() - 1, "omxsup-{}-{}-{:08x}.events", role_, getpid(), suffix);
    const UniqueFd opened(directory_ ? -1 : open(path_.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    const int directory = directory_ ? directory_.get() : opened.get();
    const UniqueFd file(openat(directory, name.data(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (file || messages >= 0) write_flight_record(file ? file.get() : messages, flight_recorder(), role_);
    if (file && messages >= 0)
        print(messages, "omxsup: the {}'s last events are in {}/{}; please attach that file to a bug report\n", role_,
              path_, name.data());
}

const FlightLog& start_flight_log(std::string_view role) {
    auto& log = own_log.emplace(role);
    after_bug([](int messages) {
        if (own_log) own_log->save(messages);
    });
    return log;
}

}  // namespace omx
