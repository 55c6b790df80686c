#!/bin/bash
# Makes a cluster of two nodes on this machine, with one CPU each, and shows a job spread over both.
# usage: cluster-demo.sh [PATH_OF_OMXSUP]
set -euo pipefail
omxsup=${1:-omxsup}

cpus=()
IFS=, read -ra ranges < <(awk '/^Cpus_allowed_list:/ { print $2 }' /proc/self/status)
for range in "${ranges[@]}"; do
    mapfile -t -O "${#cpus[@]}" cpus < <(seq "${range%-*}" "${range#*-}")
done
if [ "${#cpus[@]}" -lt 2 ]; then
    echo "The demo needs two CPUs, one for each node." >&2
    exit 1
fi

directory=$(mktemp -d)
nodes=()
clean_up() {
    touch "$directory/stop"
    [ -z "${job:-}" ] || wait "$job" || true
    kill "${nodes[@]}" 2>/dev/null || true
    wait
    rm -rf "$directory"
}
trap clean_up EXIT

# await SECONDS COMMAND...
await() {
    local end=$((SECONDS + $1))
    shift
    until "$@"; do
        ((SECONDS < end)) || return 1
        sleep 0.2
    done
}

# start_node NAME CPU [OPTION...]
start_node() {
    OMXSUP_DAEMON=$directory/$1 "$omxsup" node --listen 127.0.0.1:0 --name "$1" --cpus "$2" "${@:3}" \
        >"$directory/$1.log" 2>&1 &
    nodes+=($!)
    await 10 grep -qs 'listening on' "$directory/$1.log" || { cat "$directory/$1.log" >&2; exit 1; }
}

show() {
    printf '\n$ omxsup %s\n' "$*"
    "$omxsup" "$@"
}

guests() { "$omxsup" ps | awk '$2 == "demo-there" { print $1 }'; }
has_spread() { [ "$(guests | wc -l)" -ge 2 ]; }

start_node demo-there "${cpus[1]}"
start_node demo-here "${cpus[0]}" --join "$(awk '/listening on/ { print $NF }' "$directory/demo-there.log")"
export OMXSUP_DAEMON=$directory/demo-here
unset OMXSUP_ON

echo "Four processes begin to compute on demo-here, which has one CPU."
# shellcheck disable=SC2016  # The job's own shell expands these.
taskset -c "${cpus[0]}" "$omxsup" run -- bash -c '
    for i in 1 2 3 4; do
        while [ ! -e "$0/stop" ]; do for ((n = 0; n < 100000; n++)); do :; done; done &
    done
    wait' "$directory" &
job=$!

if ! await 30 has_spread; then
    show nodes
    echo "Nothing has moved. Other programs may be keeping CPU ${cpus[1]} busy; see the load above." >&2
    exit 1
fi
sleep 2 # The tables are more telling once the guests have been measured.
show ps
show nodes
show why "$(guests | sed -n 1p)"
printf '\nTwo of them have moved to demo-there by themselves.\n'
