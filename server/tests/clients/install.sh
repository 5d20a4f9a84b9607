#!/usr/bin/env bash
# Installs the gRPC library of each client into a directory: install.sh DIR
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
mkdir -p "$1"
dir=$(cd "$1" && pwd)

try() { # name of what is made, command...
    local made=$1
    shift
    [ ! -e "$dir/$made" ] || return 0
    if ! "$@" > "$dir/$made.log" 2>&1; then
        rm -rf "${dir:?}/$made"
        echo "failed to install the $made library: $(tail -n 5 "$dir/$made.log")" >&2
        exit 1
    fi
}
python() { timeout 180 python3 -m pip install --target "$dir/python" grpcio==1.86.1; }
node() { mkdir -p "$dir/node" && timeout 180 npm install --prefix "$dir/node" --no-fund --no-audit @grpc/grpc-js@1.14.7; }
java() { timeout 180 mvn -B -q -f "$here/pom.xml" dependency:copy-dependencies -DoutputDirectory="$dir/java"; }
go_client() {
    mkdir -p "$dir/source" && cp "$here/client.go" "$dir/source/" && cp "$here/client.mod" "$dir/source/go.mod"
    (cd "$dir/source" && GOFLAGS=-mod=mod timeout 300 go build -o "$dir/go" .)
}

try python python
try node node
try java java
try go go_client
