# shellcheck shell=bash disable=SC2034,SC2154 # varve-switch shares its variables.
# Part of varve-switch: finds the member's files from the environment file $settings.

# Debian's newer etcd packages have no environment file, and then the unit's defaults apply.
settings_file() { if [[ $settings = */etcd ]] && ! is_present "$settings"; then echo /dev/null; else echo "$settings"; fi; }

# Prints the last value after the pattern $1. Unless it is quoted, it ends at a comment or at one of the characters $2.
value_after() {
    tr -d '\r' | { grep -oP -- "$1\s*(\"\K[^\"]*|'\K[^']*|\K[^\"'\s#]((?! +#)[^$2\"'])*)" || true; } |
        tail -n 1 | sed 's/\s*$//'
}

# Prints the value of the flag $1 in the environment file.
flag_value() {
    local variable=ETCD_${1^^}
    without_comments "$(settings_file)" | value_after "^\s*${variable//-/_}\s*=" '' | grep . ||
        without_comments "$(settings_file)" | value_after "-${1}[= ]" ' '
}

# Prints the member's --config-file, which may have moved with the data.
config_files() {
    local file
    flag_value config-file | sed -E "p; $rename_home" | sort -u |
        while IFS= read -r file; do [ ! -f "$file" ] || echo "$file"; done
}

# Prints the member's setting $1. A configuration file overrides the variables.
setting() {
    local file
    file=$(config_files)
    if [ -n "$file" ]; then
        without_comments "$file" | value_after "\b${1}[\"']?\s*:" ',}'
    else
        flag_value "$1" | grep . || [ "$1" != data-dir ] || echo "/var/lib/${settings##*/}/default"
    fi
}

renamed() { sed -E "$rename_home" <<< "$1"; }

# Prints the path $1, or its new name if an interrupted switch has moved it.
current() { if [[ $stage = moving && ! -e $1 ]]; then renamed "$1"; else echo "$1"; fi; }

# has_open PID DIRECTORY TEST...: tests by device and inode whether the process has a file open that passes find's test.
has_open() {
    grep -qxFf <(find -H "$2" '(' "${@:3}" ')' -exec stat -L -c %d:%i {} +) \
        <(stat -L -c %d:%i "/proc/$1/fd"/* 2> /dev/null)
}

# The lsm engine holds a lock file.
has_database_open() { has_open "$1" "$data/member/snap" -name db -o -name lock; }
has_wal_open() { has_open "$1" "$wal" -name '*.wal'; }

# Sets `paths`, the member's directories `data` and `wal`, and `identity` to the inodes of its state, which a rename preserves.
locate_member() {
    local pid pids open state segments
    [ -e "$(settings_file)" ] || fail "$settings does not exist"
    mapfile -t paths < <(configured_paths)
    data=$(setting data-dir)
    state=$(current "$data/member")
    [ -d "$state/snap" ] || state=$(current "$data/proxy")
    [[ $data = /* && -d $state ]] || fail "found no data in '$data', which $settings selects. Mount its volume, or" \
        "if you have moved the data, put the new path in the settings"
    data=${state%/*} wal=
    identity=$(stat -L -c %d:%i "$state")
    if [ "$state" = "$data/member" ]; then
        wal=$(setting wal-dir)
        wal=$(current "${wal:-$state/wal}")
        segments=("$wal"/*.wal)
        [ "${#segments[@]}" -gt 0 ] || fail "found no WAL in $wal, which $settings selects. Mount its volume"
        identity+=" $(stat -L -c %d:%i "$state/snap" "$wal")"
    fi
    # The running member confirms that the settings were read correctly, and have not changed since its start.
    pids=$(systemctl show -P MainPID etcd varve)
    for pid in $pids; do
        open=$(find "/proc/$pid/fd" -lname '*/member/snap/*' -printf %l -quit 2> /dev/null) || true
        [ -z "$open" ] || has_database_open "$pid" ||
            fail "$settings selects $data, but the running member uses another database, opened in" \
                "${open%/member/snap/*}. Correct the settings, or unmount a volume that hides it, also in /etc/fstab"
        open=$(find "/proc/$pid/fd" -lname '*.wal' -printf %l -quit 2> /dev/null) || true
        [ -z "$open" ] || has_wal_open "$pid" ||
            fail "$settings selects the WAL in $wal, but the running member uses another one, opened in ${open%/*}." \
                "Correct the settings, or unmount a volume that hides it, also in /etc/fstab"
    done
}

# Prints every absolute path in the settings. A space may or may not end a path, so it prints both readings.
configured_paths() {
    local files space
    mapfile -t files < <(config_files)
    for space in '' ' '; do
        without_comments "$(settings_file)" "${files[@]}" | tr -d '\r' |
            grep -oP "(^|[=,\"'[ ]|(file|unixs?)://)\K/+[^/,\"' ][^]},\"'$space]*" || true
    done | sort -u
}
