#include <algorithm>

#include "policy/files/policy_files.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/status/process_rows.h"
#include "supervisor/cli/status/protection_text.h"

namespace omx {
namespace {

std::string job_remark(const PsRow& row) {
    const char* blank = row.job_name.empty() ? "" : " ";
    return printable(fmt::format("  (job {}{}{})  {}", row.job, blank, row.job_name, row.command));
}

void print_table(const PsRows& rows, bool wide) {
    size_t place = 5, user = 4, state = 5;
    for (const auto& [pid, row] : rows) {
        place = std::max(place, row.placed.place.size());
        user = std::max(user, row.user.size());
        state = std::max(state, row.state.size());
    }
    auto extra = [&](std::string_view its_user, std::string_view its_state) {
        return wide ? fmt::format("{:<{}}  {:<{}}  ", its_user, user, its_state, state) : "";
    };
    fmt::print("{:>7}  {}{:<{}}     SINCE  MOVES       CPU      MIB  CALLS/S  PROGRAM\n", "PID", extra("USER", "STATE"),
               "PLACE", place);
    for (const auto& [pid, row] : rows) {
        const auto& p = row.placed;
        fmt::print("{:>7}  {}{:<{}}  {:>8}  {:>5}  {:>8}  {:>7.1f}  {:>7}  {}{}{}{}\n", pid.value,
                   extra(row.user, row.state), p.place, place, as_clock(p.since_ms), p.moves, as_clock(p.cpu_ms),
                   static_cast<double>(p.resident_bytes) / (1 << 20), p.calls_s, printable(p.program),
                   p.locked ? "  (locked)" : "", p.why.empty() ? "" : fmt::format("  ({})", printable(p.why)),
                   wide ? protection_remarks(row.protection) + job_remark(row) : "");
    }
}

// Supervisors tell only other users that the file is wrong, so its owner learns the details here.
void warn_of_policy() {
    auto loaded = load_policy();
    for (const auto& line : loaded.mistake.empty() ? policy_warnings(loaded.policy) : std::vector{loaded.mistake})
        print_to_stderr("omxsup: {}\n", line);
}

}  // namespace

Status run_command(const PsOptions& options) {
    if (options.lists_guests) return list_guests(options);
    warn_of_policy();
    raise_limit_of_files();  // All supervisors are asked at once.
    auto rows = collect_rows();
    mark_stopped(rows);
    if (options.json || options.wide) add_command_lines(rows);
    options.json ? fmt::print("{}", json_of(rows).lines()) : print_table(rows, options.wide);
    return {};
}

}  // namespace omx
