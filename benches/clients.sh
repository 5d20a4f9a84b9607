#!/bin/bash
# The processor's time that a call costs its client: ours beside etcd's own in Go, against one server, taking turns.
#
#   benches/clients.sh ENDPOINT [CALLS] [ROUNDS]
#
# Needs Go, and its module proxy the first time.
set -eu
cd "$(dirname "$0")/.."
endpoint=$1 calls=${2:-50000} rounds=${3:-5}
target=${CARGO_TARGET_DIR:-target}
cargo build --quiet --release --package varve-client --example calls
(cd benches/clients && go build -o "../../$target/release/calls-go" ./calls)

# Microseconds of user and system time for a call.
cost() {
    local TIMEFORMAT='%U %S'
    { time "$@" > /dev/null; } 2>&1 | awk -v calls="$calls" '{ printf "%.1f\n", ($1 + $2) * 1e6 / calls }'
}

median() {
    sort -n | sed -n "$(((rounds + 1) / 2))p"
}

printf 'us of CPU for a call\n%-5s %8s %8s %8s %6s\n' call callers ours go ratio
for kind in put get; do
    for callers in 1 64; do
        ours='' go=''
        for _ in $(seq "$rounds"); do
            ours+=$(cost "$target/release/examples/calls" "$endpoint" $kind "$calls" $callers)$'\n'
            go+=$(cost "$target/release/calls-go" "$endpoint" $kind "$calls" $callers)$'\n'
        done
        ours=$(printf %s "$ours" | median) go=$(printf %s "$go" | median)
        printf '%-5s %8d %8.1f %8.1f %6.2f\n' $kind $callers "$ours" "$go" "$(bc -l <<<"$ours / $go")"
    done
done
