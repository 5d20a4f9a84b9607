#!/usr/bin/env bash
# Usage: lists.sh VARVE VARVE_BENCH ETCD [DIR [OPTIONS]]
exec "$(dirname "$0")/run" lists ${1:+--varve "$1"} ${2:+--bench "$2"} ${3:+--etcd "$3"} ${4:+--dir "$4"} "${@:5}"
