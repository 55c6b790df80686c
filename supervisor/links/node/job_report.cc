#include "supervisor/links/node/job_report.h"

#include <unistd.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "protocol/base/text.h"
#include "protocol/syscalls/trace.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/os/output.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/base/slow_io/packed_output.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

// A deputy keeps the program's arguments, but a main thread that has exited does not show them.
std::string command_line_of(const DeputyProcess& p) {
    constexpr size_t kMostBytes = 400;
    std::string line;
    for (const auto& [tid, t] : p.threads)
        if (line.empty()) line = read_proc_file(fmt::format("/proc/{}/cmdline", tid.value));
    line.erase(line.find_last_not_of('\0') + 1);
    if (line.empty()) line = p.program;
    std::ranges::replace(line, '\0', ' ');
    return line.size() > kMostBytes ? printable(line.substr(0, kMostBytes)) + "..." : printable(line);
}

void JobReport::say(std::string_view line) {
    auto text = fmt::format("omxsup: {}\n", printable(line));
    write_message(setup_.messages.get(), text);
}

void JobReport::say_for_job(const std::string& line) {
    if (group_.is_leader() || !group_.leader()) return say(line);
    group_.send(kLeader, Line{line});
}

void JobReport::note(const JobEvent& event) {
    if (tally_.add(event) && !group_.is_leader() && group_.leader()) group_.send(kLeader, event);
}

void JobReport::note_loss(const LostProcess& process) {
    tally_.add_loss(process);
    if (!group_.is_leader() && group_.leader()) group_.send(kLeader, process);
}

// Of a program's output nobody must find a word of ours, unless he sits there and reads.
void JobReport::tell_person(const std::string& line) {
    if (isatty(setup_.messages.get())) say(line);
}

void JobReport::trace(HomeTid tid, const std::string& call, uint32_t nr, int64_t result, std::string_view where) {
    auto line = fmt::format("{:>7} {:<10} {} = {}\n", tid.value, where, call, format_result(nr, result));
    auto written =
        write_output(setup_.trace_file.get(), line, "the trace stops: can't write it", setup_.messages.get());
    if (!written) {
        say(written.error().what);
        redirect_to_null(setup_.trace_file.get());
    }
}

// The caller may read the file as soon as the command has exited, even if other processes go on.
void JobReport::write_stats_at_end_of(const Thread& t) {
    if (!setup_.stats_file) return;
    auto is_over = [&](auto& other) { return std::to_address(other.second) == &t || other.second->call.has_ended(); };
    bool is_last_here = std::ranges::all_of(table_.threads(), is_over);
    if (is_last_here && group_.rows().empty()) return write_stats();
    if (t.process->pid != setup_.command || !std::ranges::all_of(t.process->threads, is_over)) return;
    bool is_last = is_last_here && group_.ask_all(Notice::are_you_done);
    group_.ask_all(is_last ? Notice::write_stats : Notice::write_stats_so_far);
    write_stats(is_last);
}

void JobReport::write_stats(bool complete) {
    if (!setup_.stats_file) return;
    stats_.complete = complete;
    auto bytes = link_.counters();
    bytes += former_links_;
    auto text = stats_.json(bytes);
    int file = setup_.stats_file.get();
    auto written = packed_file(file) ? write_packed_stats(file, text, complete, setup_.messages.get())
                   : complete        ? stats_file_.write_final(text)
                                     : stats_file_.write_interim(text);
    if (!written) say(written.error().what);
}

}  // namespace omx
