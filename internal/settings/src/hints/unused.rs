//! The flags that a command accepts, usually because etcd's does, but does not use.

const CONNECTION: &str = "endpoints dial-timeout command-timeout keepalive-time keepalive-timeout max-request-bytes \
    max-recv-bytes insecure-transport insecure-skip-tls-verify cert key cacert cert-name user password auth-jwt-token";

/// The program, its commands (separated by `|`, and empty for all), the flags that they ignore, and the condition. That
/// is empty, `with --FLAG` or `without --FLAG`.
#[rustfmt::skip]
pub const UNUSED: &[(&str, &str, &str, &str)] = &[
    ("varvectl", "snapshot status|snapshot restore|version|completion|options", CONNECTION, ""),
    ("varvectl", "snapshot status|version|completion|options", "certs-dir", ""),
    ("varvectl", "defrag", CONNECTION, "with --data-dir"),
    ("varvectl", "defrag", "timeout", "without --data-dir"),
    ("varvectl", "snapshot restore", "timeout", ""),
    ("varvectl", "compaction|defrag|snapshot save|snapshot restore|check|make-mirror|auth enable|auth disable|console|\
        version|completion|options", "write-out hex", ""),
    ("varvectl", "doctor|top|load|space|slow|watchers|undo|import|export|snapshot status", "hex", ""),
    ("varvectl", "", "password", "without --user"),
    ("varvectl", "", "user password", "with --auth-jwt-token"),
    ("varvectl", "", "cert-name", "with --cert"),
    ("varvectl", "", "discovery-srv-name insecure-discovery", "without --discovery-srv"),
    ("varvectl", "watch", "prefix rev prev-kv progress-notify", "with --interactive"),
    ("varvectl", "user add", "new-user-password", "with --no-password"),
    ("varvectl", "make-mirror", "dest-password", "without --dest-user"),
    ("varveutl", "snapshot restore|defrag|migrate|verify|repair|repair-members|archive keygen|version|completion",
        "write-out", ""),
    ("varveutl", "snapshot restore|restore|archive|certs|verify|repair|version|completion", "timeout", ""),
    ("etcd-dump-db", "check|index|pages|page|tree", "wal-dir", ""),
    ("varve-bench", "", "sample-interval", "without --sample"),
    ("varve-bench", "put", "compact-index-delta", "without --compact-interval"),
    ("varve-bench", "range", "key-size seed", "without --key-space-size"),
    ("varve-bench", "watch-latency", "clients", ""),
    ("varve", "", "join-cert-file join-key-file join-password-file join-trusted-ca-file", "without --join"),
    ("varve", "", "log-rotation-config-json", "without --enable-log-rotation"),
    ("varve", "gateway start|grpc-proxy start", "discovery-srv-name insecure-discovery", "without --discovery-srv"),
    ("varve", "gateway start", "trusted-ca-file", "without --discovery-srv"),
];

/// Warns of each flag in `typed` that `command`, which starts with the program's name, ignores.
///
/// `is_set` also knows the environment. Its flags get no warning, because they are meant for many commands.
pub fn warn(command: &[&str], typed: &[&str], is_set: impl Fn(&str) -> bool) {
    let whole = command.join(" ") + " ";
    for flag in typed {
        let row = UNUSED.iter().find(|(program, commands, flags, condition)| {
            let is_command =
                |name| whole.starts_with(&format!("{program} {name} ").replace("  ", " "));
            commands.split('|').any(is_command)
                && flags.split(' ').any(|it| it == *flag)
                && condition
                    .split_once(" --")
                    .is_none_or(|(word, other)| is_set(other) == (word == "with"))
        });
        if let Some((.., condition)) = row {
            let cause = format!("{whole}does not use it {condition}");
            super::warn_ignored(format_args!("--{flag}: {}", cause.trim_end()));
        }
    }
}

/// The name in `--name`, `-name` or `--name=value`.
pub fn flag_name(argument: &str) -> Option<&str> {
    let flag = argument.strip_prefix('-')?.trim_start_matches('-');
    flag.split('=').next()
}
