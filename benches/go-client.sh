#!/usr/bin/env bash
# Compares the throughput of one etcd member and one Varve member using etcd's Go client, with no CPU pinning.
#
#   benches/go-client.sh [--etcd FILE] [--varve FILE] [--dir DIR]
#
# Needs Go. All callers share one connection and one key with a 256-byte value. Each workload runs three rounds in
# A B B A order. The table shows the median and range of the six runs, in requests per second.
set -euo pipefail

# shellcheck source=benches/servers.sh
source "$(dirname "${BASH_SOURCE[0]}")/servers.sh"
while [ $# -gt 0 ]; do
    case "$1" in -h | --help) usage; exit 0 ;; esac
    [ $# -ge 2 ] || die "$1 needs a value"
    common_option "$1" "$2" || die "unknown argument $1 (see --help)"
    shift 2
done

pin=no
bench="$root/target/calls-go"
prepare_commands
go build -C benches/clients -o "$bench" .
prepare_directory
choose_cores
for side in a b; do start_side "$side"; done

summarize() { sort -n "$work/rates.$1" | xargs | awk '{ printf "%d (%d to %d)", ($3 + $4) / 2, $1, $6 }'; }

echo '| Request | Callers | etcd | Varve | Ratio |'
echo '|---|---|---|---|---|'
for workload in 'put 50000 100' 'get 50000 100' 'put 5000 1'; do
    read -r kind calls callers <<< "$workload"
    rm -f "$work"/rates.*
    for side in a b b a a b b a a b b a; do
        began=$(date +%s%N)
        "$bench" "127.0.0.1:${client_of[${side}1]}" "$kind" "$calls" "$callers"
        echo $((calls * 1000000000 / ($(date +%s%N) - began))) >> "$work/rates.$side"
    done
    a=$(summarize a) b=$(summarize b)
    echo "| $kind | $callers | $a | $b | $(awk "BEGIN { printf \"%.1f\", ${b%% *} / ${a%% *} }") |"
done
