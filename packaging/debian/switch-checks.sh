# shellcheck shell=bash disable=SC2154 # varve-switch shares its variables.
# Part of varve-switch: rejects the hosts that it cannot switch safely. Nothing here changes the member.

# Prints the paths that the switch uses, as they are written and after resolving their links.
involved_paths() {
    { configured_paths; printf '%s\n' "$old_home" "$(setting data-dir)"/member/{snap,wal}; } | sed -E "p; $rename_home" |
        xargs -d '\n' sh -c 'realpath -ms -- "$@"; realpath -m -- "$@"' sh
}

# A volume that is not mounted yet would hide the data at the service's start, or at the next boot. Only the operator
# knows whether it is the member's or a retired one, so the switch mounts nothing.
check_volumes() {
    local involved unit state mount
    systemctl daemon-reload
    involved=$(involved_paths)
    while read -r unit state _; do
        mount=$(systemd-escape --unescape --path -- "${unit%.mount}")
        [[ $'\n'${involved//$'\n'/$'/\n'}/ = *$'\n'"$mount"/* || $mount = "$(realpath -m "$old_home")"/* ||
            $mount = "$(realpath -m "$new_home")"/* ]] || continue
        [[ $state = masked* ]] || systemctl --quiet is-active -- "$unit" ||
            fail "$mount is not mounted. If the member still uses that volume there, mount it. Otherwise, remove it from" \
                "/etc/fstab, or remove or mask the unit $unit"
    done < <(systemctl list-unit-files --no-legend --full --type mount)
}

# A purge deletes the member's settings, and the next installation writes the template. That would select other data,
# or turn TLS off. A running member has not been through a purge.
check_settings_exist() {
    local conffiles
    [[ $settings = /etc/default/varve && $running != varve ]] || return 0
    conffiles=$(dpkg-query --show --showformat '${Conffiles}' varve)
    [[ $conffiles != *" $settings $(md5sum < "$settings" | cut -d ' ' -f 1)"* ]] ||
        fail "$settings is the package's template, as after a purge. Put the member's settings there first. Those from" \
            "before the last switch are in /etc/default/etcd, and need /var/lib/varve in place of /var/lib/etcd." \
            "If the member has always used the template, start varve.service first"
}

check_units() {
    local file lines
    for file in "$units"/{etcd,varve}.service; do
        [ ! -s "$file" ] || grep -q '^# Installed by varve-switch' "$file" ||
            fail "$file replaces the package's unit. Move its settings to $settings and remove it"
    done
    for file in {/etc,/run}/systemd/system.control/etcd.service.d/*.conf; do
        [ "$to" = etcd ] ||
            fail "$file, from systemctl set-property, cannot follow the member. Run:" \
                "mkdir -p $units/etcd.service.d && mv ${file@Q} $units/etcd.service.d/"
    done
    for file in {/etc,/run,/usr/lib}/systemd/system/{etcd,varve}.service.d/*.conf; do
        lines=$(without_comments "$file")
        if is_old_drop_in "$file"; then lines=$(sed -E "\#$old_lines#d" <<< "$lines"); fi
        if lines=$(grep -E 'ETCD_|DAEMON_ARGS|^\s*(Conflicts|EnvironmentFile|Exec\w+|User|Group|WorkingDirectory|Type)\s*=' \
            <<< "$lines" | grep -vx Type=notify); then
            fail "these lines of $file cannot follow the member. Move any settings to $settings, and remove" \
                "the lines:"$'\n'"$lines"
        fi
    done
}

check_data() {
    local path real real_home
    real_home=$(realpath -m "$old_home")
    for path in "${paths[@]}"; do
        real=$(realpath -m "$path")
        [[ $real/ != "$real_home"/* || $path/ = "$old_home"/* ]] ||
            fail "$path leads into $old_home, which is about to move. Write it as $old_home${real#"$real_home"} in the settings"
        [[ $to = etcd || ! $real =~ ^/(home|root|tmp|var/tmp)(/|$) ]] ||
            fail "varve.service cannot access $path. Move it, for example to /srv or /etc"
    done
    [[ $to = varve || ! -e $data/member/snap/lsm ]] ||
        fail "etcd cannot read the lsm engine. Stop varve.service, and run: varve convert --to btree $data"
}

# Another member would lose its directory, and then start an empty cluster, or lose access to its files.
check_other_members() {
    local found members pid own path roots=("$old_home" "$new_home")
    own=$(systemctl show -P MainPID etcd varve)
    while IFS=/ read -r _ _ pid _; do
        grep -qx "$pid" <<< "$own" || fail "process $pid, another member, runs as the user $from and may share files that" \
            "the switch changes. Stop it, and give it its own user and directories"
    done < <(find /proc/[0-9]*/fd -user "$from" -lname '*/member/snap/*' 2> /dev/null)
    # hand_over changes the owners in these directories, and follows their links.
    for path in "${paths[@]}"; do
        [ ! -d "$path" ] || roots+=("$path")
        while IFS= read -r found; do
            if [[ -d $found && $(stat -L -c %U "$found") = "$from" ]]; then roots+=("$found"); fi
        done < <(ancestors "$path")
    done
    [ -e "$old_home" ] || roots=("${roots[@]:1}")
    members=$(find -L "${roots[@]}" -ignore_readdir_race \( -type d -path '*/member/snap' -prune -o -type f -name '*.wal' \) \
        \( -path "$old_home/*" -o -user "$from" -o -group "$from" \) -print) ||
        fail "failed to search ${roots[*]} for other members. Fix the error above"
    # The package's first start leaves `default` behind if the operator then chooses another directory, and a recovery
    # leaves `before-recovery-N`.
    while IFS= read -r found; do
        [[ -z $found || $found -ef $data || $found -ef $wal || $found -ef $old_home/default || $found -ef $new_home/default ]] ||
            fail "$found is not this member's data or WAL directory, but would move or change its owner with it." \
                "Move it elsewhere, and change any service that uses it"
    done < <(printf '%s\n' "$members" |
        sed -E 's#/[^/]*\.wal$##; s#/before-recovery-[0-9]+(/wal)?$##; s#/member/(snap|wal)$##' | sort -u)
}

# preflight SECTIONS [FLAG...]: runs `varve preflight` with the member's settings, and fails on an error in these sections
# of its report. It cannot use --service, because the unit may be masked. check_units has excluded other settings.
preflight() {
    local report=$journal/preflight errors
    rm -f "$report"
    # shellcheck disable=SC2016 # systemd expands it.
    systemd-run --quiet --collect --service-type=oneshot --property "StandardOutput=file:$report" \
        --property SuccessExitStatus=1 --property "EnvironmentFile=-$settings" \
        --property "Environment=DAEMON_ARGS= ETCD_NAME=$(uname -n) ETCD_DATA_DIR=/var/lib/${settings##*/}/default" \
        -- /usr/bin/varve preflight --offline "${@:2}" -- '$DAEMON_ARGS' || true
    grep -qsE '^Preflight (passed|failed)' "$report" || fail "varve preflight did not finish: $(cat "$report")"
    errors=$(sed -nE "s/^error +($1) +//p" "$report")
    [ -z "$errors" ] || fail "the member's settings, from $settings, do not allow the switch:"$'\n'"$errors"
}

# Writes the files that etcd needs in place of Varve's settings to $translated, if any. Varve must accept the settings too,
# or an undo could not start it. A resumed switch keeps the result unless the operator has edited the settings, because
# the files that they name may have moved.
translate_settings() {
    local files digest
    mapfile -t files < <(config_files)
    digest=$(sed -E "$rename_home" "$(settings_file)" "${files[@]}" | sha256sum)
    ! grep -qsxF "$digest" "$translated/digest" || return 0
    rm -rf "$translated"
    mkdir "$translated"
    preflight "configuration|certificates|rollback$([[ -n $stage || -z $running ]] || echo '|data')" \
        --translate-for=/usr/bin/etcd --translate-to="$translated"
    sed -nE 's/^note +rollback +/note: /p' "$journal/preflight"
    sync --file-system "$translated"
    echo "$digest" > "$translated/digest"
}

stop_command() {
    local services=$from
    if [[ ${#old_drop_ins[@]} -gt 0 ]] || { [ "$to" = etcd ] && ! is_migrated; }; then services="etcd varve"; fi
    echo "systemctl mask $services; systemctl stop --job-mode=ignore-dependencies $services"
}

# Prints the mount points below the directory $1, relative to it. Nested ones come before their parents.
mounts_below() {
    local real mount
    real=$(realpath -m "$1")
    findmnt --list --noheadings --output TARGET | LC_ALL=C sort -r |
        while IFS= read -r mount; do [[ $mount != "$real"/* ]] || echo "${mount#"$real"/}"; done
}

# A rename neither moves nor replaces a mount point.
check_mounts() {
    local mount entry
    while IFS= read -r mount; do
        # At the same place in the new home, a deeper volume would be in the way of the directory that contains it.
        [[ $mount != */* ]] || fail "$old_home/$mount is a mount point. Run '$(stop_command)', and mount it outside" \
            "$old_home and $new_home instead, also in /etc/fstab. Replace the empty directory with a link to it, and run this again"
        fail "$old_home/$mount is a mount point. Run '$(stop_command)', mount it at $new_home/$mount instead, also in" \
            "/etc/fstab, and remove the empty directory. Put the new path in the settings, and run this again"
    done < <(mounts_below "$old_home")
    while IFS= read -r mount; do
        entry=$old_home/${mount%%/*}
        ! is_present "$entry" || fail "$entry cannot move, because $new_home/$mount is a mount point. If $entry is" \
            "empty, remove it. Otherwise, mount that volume elsewhere, also in /etc/fstab"
    done < <(mounts_below "$new_home")
}

# Only renames are allowed: a copy would take the member off its volume, and could fill another one.
check_moves() {
    local entry target found
    for entry in "${entries[@]/#/$old_home/}"; do
        is_present "$entry" || continue
        target=$new_home/${entry##*/}
        [[ ! $entry -ef $target || -L $entry ]] ||
            fail "$entry and $target are the same directory. Unmount the volume at $old_home, also in /etc/fstab"
        [[ $data/ = "$old_home"/* || $(mount_of "$old_home") = "$(mount_of "$new_home")" ]] ||
            fail "$entry is on another volume than $new_home, and is not the member's data directory, $data. Move it" \
                "out of $old_home, and change any setting that names it"
        [ ! -e "$target" ] || [ -n "$(find "$target" -maxdepth 0 -type d -empty)" ] ||
            fail "both $entry and $target exist. The settings select $data. If you have moved the data, correct the" \
                "settings. Then move the outdated directory out of its parent"
        [ "$(mount_of "$old_home")" = "$(mount_of "$new_home")" ] ||
            fail "$old_home and $new_home are on different volumes. Run '$(stop_command)', and mount the data's" \
                "volume at $new_home instead, also in /etc/fstab. In $settings or the configuration file, set the data" \
                "directory to $(renamed "$data"), and change any WAL directory likewise. Then run this again"
        found=$(find "$entry" -lname "$old_home/*" -print -quit)
        [ -z "$found" ] || fail "the link $found would break. Make it relative"
    done
}
