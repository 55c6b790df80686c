#!/bin/bash
#SBATCH --job-name=omxsup
#SBATCH --ntasks-per-node=1
#SBATCH --signal=B:TERM@300
#SBATCH --requeue
#SBATCH --open-mode=append
#
# Makes a cluster of the allocation's nodes, and runs a command on it:
#
#     sbatch --nodes=4 --exclusive balance.sbatch ./sweep.sh
#
# omxsup has to be on each node's PATH. The cluster has keys of its own, which end with the job.
# Five minutes before the time limit the command is saved to a file, and the job is queued again to continue it.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: sbatch --nodes=N balance.sbatch COMMAND [ARG...]" >&2; exit 2; }
users_config=${XDG_CONFIG_HOME:-$HOME/.config}
XDG_CONFIG_HOME=$(mktemp -d)
export XDG_CONFIG_HOME OMXSUP_DAEMON=$XDG_CONFIG_HOME/daemon
log=$XDG_CONFIG_HOME/node.log
mapfile -t hosts < <(scontrol show hostnames "$SLURM_JOB_NODELIST")

# Slurm stops the other nodes when this script ends.
trap 'kill "${own_node:-}" 2>/dev/null || true; rm -rf "$XDG_CONFIG_HOME"' EXIT

await() {
    local end=$((SECONDS + 60))
    until "$@"; do
        ((SECONDS < end)) || { echo "the cluster did not form within a minute" | cat - "$log" >&2; exit 1; }
        sleep 0.2
    done
}

# shellcheck disable=SC2317 # `await` calls it.
all_have_joined() { [ "$(omxsup nodes --json | grep -c '"name"')" -ge ${#hosts[@]} ]; }

# Runs on each other node. The token comes on standard input, since other users can read a command line.
# shellcheck disable=SC2317
serve() {
    local token
    read -r token
    XDG_CONFIG_HOME=$(mktemp -d)
    trap 'rm -rf "$XDG_CONFIG_HOME"' EXIT
    umask 077
    mkdir "$XDG_CONFIG_HOME/omxsup"
    printf '[node]\ntoken = "%s"\n' "$token" >"$XDG_CONFIG_HOME/omxsup/policy.toml"
    OMXSUP_DAEMON=$XDG_CONFIG_HOME/daemon omxsup node --name "$SLURMD_NODENAME" --listen 0.0.0.0:0 --guest-nice 0 --join "$1"
}

omxsup cluster init --no-start --name "$SLURMD_NODENAME" >"$log"
omxsup node --name "$SLURMD_NODENAME" --listen 0.0.0.0:0 >>"$log" 2>&1 &
own_node=$!
await grep -q 'listening on' "$log"
address=$(scontrol show node "$SLURMD_NODENAME" | sed -n 's/.*NodeAddr=\([^ ]*\).*/\1/p')
port=$(sed -n 's/.*listening on .*://p' "$log")
for host in "${hosts[@]}"; do
    [ "$host" != "$SLURMD_NODENAME" ] || continue
    srun --nodes=1 --ntasks=1 --nodelist="$host" --cpu-bind=none bash -c "$(declare -f serve); serve $address:$port" \
        <<<"$(omxsup cluster token 2>>"$log")" >>"$log" 2>&1 &
done
await all_have_joined
omxsup nodes >&2

# Your rules for programs still hold, and the command finds its own configuration.
ln -s "$users_config/omxsup/policy.toml" "$XDG_CONFIG_HOME/omxsup/"

# Slurm writes to the output file too, and a saved job's files must not change. So the job gets a pipe.
save=omxsup-$SLURM_JOB_ID.omx
exec {output}> >(trap '' TERM; cat)
copier=$!
if [ -e "$save" ]; then
    start=(omxsup restore --truncate-outputs "$save")
else
    start=(omxsup run --save-to "$save" --save-every 30m -- env XDG_CONFIG_HOME="$users_config" "$@")
fi
"${start[@]}" >&"$output" 2>&1 {output}>&- &
job=$!
exec {output}>&-

# On SIGTERM omxsup saves the job and kills it. The trap ends a wait, so that is repeated.
is_time_up=
trap 'is_time_up=yes; kill -TERM "$job"' TERM
while status=0; wait "$job" || status=$?; kill -0 "$job" 2>/dev/null; do :; done
wait "$copier" || true
if [ -n "$is_time_up" ] && [ "$status" != 0 ] && [ -e "$save" ]; then
    scontrol requeue "$SLURM_JOB_ID"
elif [ "$status" = 0 ]; then
    rm -f "$save"
fi
exit "$status"
