// The commands with which the holder of the cluster key manages other machines.
#pragma once
#include "protocol/security/key_store.h"
#include "supervisor/cli/cluster_command.h"
#include "supervisor/tools/tools.h"

namespace omx {

// An error without a text has been reported already.
Status add_members(const KeyStore&, const ClusterOptions&);
Status upgrade_members(const KeyStore&, const ClusterOptions&);
Status remove_member(const KeyStore&, const ClusterOptions&);
Status show_log(const KeyStore&, const ClusterOptions&);
// `omxsup ctl --node` and `--all`.
Status steer_members(const CtlOptions&);

}  // namespace omx
