#!/usr/bin/env bash
# Usage: instructions.sh [VARVE [VARVE_BENCH [OPTIONS]]]
exec "$(dirname "$0")/run" instructions ${1:+--varve "$1"} ${2:+--bench "$2"} "${@:3}"
