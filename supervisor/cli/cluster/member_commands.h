// The commands with which the holder of the cluster key manages other machines.
#pragma once
#include "supervisor/cli/cluster/cluster_command.h"
#include "supervisor/cli/members/cluster_admin.h"
#include "supervisor/cli/run/commands.h"

namespace omx {

// An error without a text has been reported already.
Status add_members(const KeyStore&, const ClusterOptions&);
Status upgrade_members(const KeyStore&, const ClusterOptions&);
Status remove_member(const KeyStore&, const ClusterOptions&);
Status show_log(const KeyStore&, const ClusterOptions&);
// Without the cluster key, these two act on this machine alone.
Status start_members(const KeyStore&, const ClusterOptions&);
Status stop_members(const KeyStore&, const ClusterOptions&);
Status destroy_cluster(const KeyStore&, const ClusterOptions&);
// `omxsup ctl --node` and `--all`.
Status steer_members(const CtlOptions&);

// What those commands share.

struct OrderOutcome {
    std::string member;
    Result<std::string> output;
};
// Gives the order to the chosen members at once, and reports their failures.
Result<std::vector<OrderOutcome>> order_members(const NodeChoice&, const AdminOrder&);

// The answer to AdminOrder::kGuests.
Status print_guest_records();

// Migrates home all processes of this machine that the caller may steer. Balanced ones stay there only under `lstay`.
Status bring_processes_home(bool is_silent);

// Works on all members at once, and says which of them take long.
void for_each_member(const std::vector<Admission>&, const std::function<void(size_t)>& work);

// Asks before a change that has this effect, unless --force is given. Without a terminal it refuses.
Status confirm_change(const ClusterOptions&, const std::string& effect, const std::string& question,
                      const std::string& if_declined);

void say_now(const std::string& line);
// It leaves out a line that repeats the one before.
OnProgress progress_of(const std::string& machine);

}  // namespace omx
