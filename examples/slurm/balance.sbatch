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
# So ask for much more time than that. A command that ignores SIGTERM, or cannot be saved, is not queued again.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: sbatch --nodes=N balance.sbatch COMMAND [ARG...]" >&2; exit 2; }
users_config=${XDG_CONFIG_HOME:-~/.config}
XDG_CONFIG_HOME=$(mktemp -d)
# A restored command keeps its environment, so the daemon has the same address in each allocation.
export XDG_CONFIG_HOME OMXSUP_DAEMON=@omxsup-slurm/$UID/$SLURM_JOB_ID
log=$XDG_CONFIG_HOME/node.log
mapfile -t hosts < <(scontrol show hostnames "$SLURM_JOB_NODELIST")

# Waits for these processes, but not for ever, since the command may have left a child that keeps them busy.
linger() {
    local end=$((SECONDS + 10)) pid
    for pid; do
        while kill -0 "$pid" 2>/dev/null && ((SECONDS < end)); do sleep 0.1 || true; done
    done
}

# At the end of this script Slurm would kill the other nodes before they have removed their keys.
own_node='' steps=()
# shellcheck disable=SC2317 # The trap calls it.
stop_cluster() {
    timeout 10 omxsup cluster stop || true
    kill "$own_node" || true
    rm -rf "$XDG_CONFIG_HOME"
    linger "${steps[@]}"
}
trap 'stop_cluster >/dev/null 2>&1' EXIT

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
    # Slurm kills the node when this shell ends. After SIGTERM its guests have yet to go home to be saved.
    trap : TERM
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
    srun --nodes=1 --ntasks=1 --nodelist="$host" --cpu-bind=none --export=ALL \
        bash -c "$(declare -f serve); serve $address:$port" <<<"$(omxsup cluster token 2>>"$log")" >>"$log" 2>&1 &
    steps+=($!)
done
await all_have_joined
omxsup nodes >&2

# Your rules for programs still hold, and the command finds its own configuration.
ln -s "$users_config/omxsup/policy.toml" "$XDG_CONFIG_HOME/omxsup/"

# Slurm writes to the output files too, and a saved job's files must not change. So the job gets pipes.
exec {output}> >(trap '' TERM; exec cat)
copiers=($!)
if [ /dev/stdout -ef /dev/stderr ]; then
    exec {errors}>&"$output"
else
    exec {errors}> >(trap '' TERM; exec cat >&2 {output}>&-)
    copiers+=($!)
fi

# In a job's first allocation such a file is that of another job with the same number.
save=omxsup-$SLURM_JOB_ID.omx
if [ "${SLURM_RESTART_COUNT:-0}" != 0 ] && [ -e "$save" ]; then
    start=(omxsup restore --truncate-outputs "$save")
else
    start=(omxsup run --save-to "$save" --save-every 30m -- env XDG_CONFIG_HOME="$users_config" "$@")
fi
time_of_save() { stat --format=%y "$save" 2>/dev/null || true; }
earlier_save=$(time_of_save)
"${start[@]}" >&"$output" 2>&"$errors" {output}>&- {errors}>&- &
job=$!
exec {output}>&- {errors}>&-

# On SIGTERM omxsup saves the job and kills it. The trap ends a wait, so that is repeated.
is_told_to_end=
trap 'is_told_to_end=yes; kill -TERM "$job" 2>/dev/null || true' TERM
while status=0; wait "$job" || status=$?; kill -0 "$job"; do :; done 2>/dev/null
# A requeue sends SIGTERM too, which must not end the commands below.
trap '' TERM
linger "${copiers[@]}"

if [ -z "$is_told_to_end" ]; then
    [ "$status" != 0 ] || rm -f "$save"
elif [ "$status" != 137 ] || [ "$(time_of_save)" = "$earlier_save" ]; then
    # Each further allocation would begin with the earlier save, and fail in the same way.
    echo "omxsup: the command has ended without a last save, so this script does not queue the job again" >&2
    # A handler of SIGTERM may exit with 0, but jobs that depend on this one must not take it for finished.
    [ "$status" != 0 ] || status=143
elif [[ $(scontrol show job "$SLURM_JOB_ID") == *JobState=RUNNING* ]]; then
    # SIGTERM also comes from scancel, and a requeue would undo that. But then the job is no longer running.
    scontrol requeue "$SLURM_JOB_ID"
fi
exit "$status"
