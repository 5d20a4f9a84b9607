//! The commands that a user may mean by one that does not exist, or that belongs to another program.

/// The guesses (separated by `|`), a command that they may mean, and its purpose.
///
/// A guess is the words after the program's name, up to the first unknown command or flag. One that starts with the
/// program's name stands for that command without its required arguments.
#[rustfmt::skip]
pub const GUESSES: &[(&str, &str, &str)] = &[
    ("get|read|cat", "varvectl get KEY", "Read a key from a running cluster"),
    ("get", "etcd-dump-db get PATH KEY", "Read a key from a snapshot or a data directory"),
    ("ls|list|keys", "varvectl get --prefix --keys-only ''", "List all keys"),
    ("put|set|write", "varvectl put KEY VALUE", "Write a key"),
    ("del|delete|rm", "varvectl del KEY", "Delete a key"),
    ("backup|save|dump|snapshot|snapshot save|snapshot create|snapshot backup",
        "varvectl snapshot save FILE", "Back up a running cluster"),
    ("dump", "varvectl export", "Print all keys as JSON lines"),
    ("status|health|info|leader|snapshot status --endpoints", "varvectl endpoint status --cluster -w table",
        "Show each member's state"),
    ("recover|recovery|recover --endpoints", "varve recover --help",
        "Recover a cluster after quorum loss or total loss"),
    ("status|health|doctor|diagnose|check|verify|repair|recover|verify --endpoints|repair --endpoints",
        "varvectl doctor", "Diagnose a running cluster"),
    ("status|info", "varveutl snapshot status FILE", "Describe a snapshot"),
    ("members|member list", "varvectl member list -w table", "List the members"),
    ("promote", "varvectl member promote MEMBER", "Make a learner a voter"),
    ("restore|snapshot|snapshot restore|varveutl restore", "varveutl restore FILE --data-dir DIR",
        "Create a data directory from a snapshot"),
    ("restore|varveutl restore", "varveutl restore --from URL --data-dir DIR", "Create a data directory from an archive"),
    ("varveutl restore", "varveutl restore --snapshot FILE --data-dir DIR SOURCE",
        "Roll a snapshot forward with the WAL in SOURCE"),
    ("undelete|revert|rollback", "varvectl history KEY",
        "Find the revision before a mistake"),
    ("undelete|revert|rollback|restore|recover|restore --endpoints",
        "varvectl undo KEY --rev 42", "Preview restoring a key to revision 42"),
    ("undelete", "varvectl import FILE", "Restore the keys that etcd-dump-wal --deleted has recovered"),
    ("verify|check|fsck|snapshot verify|snapshot check|varveutl verify", "varveutl verify FILE", "Check a snapshot"),
    ("verify|check|fsck|doctor|varveutl verify", "varveutl verify --data-dir DIR", "Check a data directory"),
    ("repair", "varveutl repair --data-dir DIR", "Show why a stopped member's database is unusable"),
    ("defrag|defragment|defrag --endpoints|defrag --cluster|varveutl defrag", "varvectl defrag --cluster",
        "Defragment a running cluster"),
    ("defrag|defragment|varveutl defrag", "varveutl defrag --data-dir DIR", "Defragment a stopped member"),
    ("compact|compaction", "varvectl compaction REVISION", "Discard the history before a revision"),
    ("hashkv|hashkv --endpoints|hashkv --cluster", "varvectl endpoint hashkv --cluster", "Hash each member's keys"),
    ("hashkv", "varveutl hashkv FILE", "Hash a snapshot's keys"),
    ("certs|cert|tls", "varveutl certs create DIR --member NAME=HOST --client root", "Create certificates"),
    ("certs|cert|tls", "varveutl certs --help", "Show how to list and renew certificates"),
    ("start|run|serve|server", "varve", "Start a member"),
    ("join", "varve --join http://HOST:2379", "Start a member that joins a cluster"),
    ("bench|benchmark", "varve-bench --help", "Show the benchmarks"),
    ("version", "varve --version", "Print the server's version"),
];

/// Each program and its commands, for the guesses that [`GUESSES`] lacks.
pub const PROGRAMS: [(&str, &str); 5] = [
    (
        "varvectl",
        "txn watch history undo export import lease top load space slow watchers console endpoint member alarm \
         move-leader downgrade make-mirror auth user role lock elect completion options",
    ),
    ("varveutl", "repair-members archive migrate salvage"),
    ("varve", "convert gateway grpc-proxy preflight"),
    (
        "etcd-dump-db",
        "list-bucket iterate-bucket scan-keys size diff hash hash-kv index pages page tree",
    ),
    ("varve-bench", "range txn-put watch-latency kubernetes"),
];

/// The commands that `guess` may mean, as lines that start with an empty one. Returns `None` unless hints are shown.
pub fn hint(guess: &str) -> Option<String> {
    let rows = GUESSES
        .iter()
        .filter(|(guesses, ..)| guesses.split('|').any(|it| it == guess))
        .map(|(_, command, purpose)| format!("  {command:<44}  # {purpose}\n"));
    let owners = PROGRAMS
        .iter()
        .filter(|(_, commands)| commands.split(' ').any(|it| it == guess))
        .map(|(program, _)| format!("  {program} {guess} --help\n"));
    let lines: String = rows.chain(owners).collect();
    (super::are_shown() && !lines.is_empty()).then(|| format!("\nDid you mean this?\n{lines}"))
}
