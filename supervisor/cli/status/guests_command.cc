// `omxsup ps --guests`: who runs what on this machine's node, or on those of other members.

#include "protocol/base/json.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/security/hex.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/service/system_setup.h"
#include "supervisor/cli/status/process_rows.h"

namespace omx {
namespace {

struct HostedGuest {
    std::string node;
    GuestRow row;
};

Json hosted_guest_json(const HostedGuest& guest) {
    const auto& row = guest.row;
    return Json::object({{"pid", row.pid},
                         {"home_pid", row.home_pid},
                         {"owner", row.owner},
                         {"cpu_ms", row.cpu_ms},
                         {"resident_bytes", row.resident_bytes},
                         {"program", row.program},
                         {"command", row.command},
                         {"node", guest.node}});
}

void print_guests(const std::vector<HostedGuest>& guests, const PsOptions& options) {
    if (options.json) return fmt::print("{}", Json::array(guests, hosted_guest_json).lines());
    size_t owner = 5, width = 4;
    for (const auto& [node, row] : guests)
        owner = std::max(owner, row.owner.size()), width = std::max(width, node.size());
    auto column = [&](std::string_view node) {
        return options.where.is_local() ? "" : fmt::format("{:<{}}  ", node, width);
    };
    fmt::print("{}    PID  {:<{}}  AT HOME       CPU      MIB  PROGRAM          JOB\n", column("NODE"), "OWNER", owner);
    for (const auto& [node, row] : guests)
        fmt::print("{}{:>7}  {:<{}}  {:>7}  {:>8}  {:>7.1f}  {:<15}  {}\n", column(node), row.pid, row.owner, owner,
                   row.home_pid, as_clock(row.cpu_ms), static_cast<double>(row.resident_bytes) / (1 << 20),
                   printable(row.program), printable(row.command));
}

Status list_own_guests(const PsOptions& options) {
    if (options.where.system) OMX_TRY(address_system_service());
    auto status = OMX_VALUE(command_node("guests"));
    std::vector<HostedGuest> guests;
    guests.reserve(status.rows.size());
    for (const auto& row : status.rows) guests.push_back({status.name, row});
    print_guests(guests, options);
    return {};
}

bool read_guest_records(const std::string& node, const std::string& records, std::vector<HostedGuest>& guests) {
    for (const auto& line : split(records)) {
        auto row = from_hex<GuestRow>(line);
        if (!row) return print_to_stderr("omxsup: {} has sent a list of guests that makes no sense\n", node), false;
        guests.push_back({node, std::move(*row)});
    }
    return true;
}

// The guests of the nodes that answer are listed, even if others do not.
Status list_members_guests(const PsOptions& options) {
    auto outcomes = OMX_VALUE(order_members(options.where, {std::string(AdminOrder::kGuests)}));
    std::vector<HostedGuest> guests;
    size_t answers = 0;
    for (const auto& [member, output] : outcomes) answers += output && read_guest_records(member, *output, guests);
    if (answers > 0) print_guests(guests, options);
    return answers == outcomes.size() ? Status() : fail("");
}

}  // namespace

Status print_guest_records() {
    // So a record fits into one of the gate's lines.
    constexpr size_t kMostOwnerBytes = 128, kMostCommandBytes = 300;
    auto status = OMX_VALUE(command_node("guests"));
    for (auto& row : status.rows) {
        row.owner = row.owner.substr(0, kMostOwnerBytes);
        row.command = row.command.substr(0, kMostCommandBytes);
        fmt::print("{}\n", to_hex(row));
    }
    return {};
}

Status list_guests(const PsOptions& options) {
    return options.where.is_local() ? list_own_guests(options) : list_members_guests(options);
}

}  // namespace omx
