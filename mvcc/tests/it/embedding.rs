//! The crate as others use it alone: the examples run and say what they should, and nothing that brings an
//! asynchronous runtime comes along.

use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::thread;

fn run(program: &Path, argument: &Path) -> String {
    let output = Command::new(program).arg(argument).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{stderr}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_dozen_lines_open_write_read_watch_and_compact() {
    let program = varve_testkit::example("embed");
    let dir = tempfile::tempdir().unwrap();
    let shown = run(&program, dir.path());
    let lines: Vec<_> = shown.lines().collect();
    assert_eq!(lines.len(), 5, "{shown}");
    assert_eq!(lines[0], r#"at 2: b"color" = b"green", version 1"#);
    assert_eq!(lines[1], r#"at 3: b"color" = b"blue", version 2"#);
    assert!(lines[2].contains("mod_revision: 2") && lines[3].contains("mod_revision: 3"));
    assert!(lines[4].contains("required revision has been compacted"));
    assert!(dir.path().join("embed/db").is_file());
}

#[test]
fn the_bank_example_rolls_back_a_rejected_transfer() {
    let program = varve_testkit::example("bank");
    let dir = tempfile::tempdir().unwrap();
    let expected = "transfer of 40 committed\ntransfer of 500 rolled back: insufficient funds\n\
                    account/ada: 60\naccount/bob: 40\n";
    assert_eq!(run(&program, dir.path()), expected);
}

#[test]
fn a_program_follows_its_configuration() {
    let program = varve_testkit::example("config_watch");
    let dir = tempfile::tempdir().unwrap();
    let shown = run(&program, dir.path());
    let (before, after) = shown.trim().split_once('\n').unwrap();
    assert_eq!(before, r#"at revision 2: {b"/config/level": b"info"}"#);
    let expected = r#"at revision 6: {b"/config/done": b"yes", b"/config/limit": b"10"}"#;
    assert_eq!(after, expected);
}

#[test]
fn no_asynchronous_runtime_comes_along() {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--edges", "normal,build"])
        .args(["--package", "varve-mvcc", "--prefix", "none"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    let tree = String::from_utf8(output.stdout).unwrap();
    let crates: Vec<_> = tree
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    assert!(crates.contains(&"varve-backend") && crates.contains(&"prost"));
    // `futures-core` only defines the `Stream` trait.
    for name in crates.into_iter().filter(|name| *name != "futures-core") {
        let runtime = [
            "tokio", "async-", "smol", "futures", "hyper", "tonic", "mio",
        ];
        let found = runtime.iter().any(|runtime| name.starts_with(runtime));
        assert!(!found, "{name} comes along:\n{tree}");
    }
}

/// Compiles for errors that `?` turns into a boxed one, which is what a program's `main` returns.
fn boxed<E: Error + Send + Sync + 'static>(error: E) -> Box<dyn Error + Send + Sync> {
    error.into()
}

#[test]
fn errors_can_be_boxed_and_sent_to_other_threads() {
    let _fault = boxed(varve_backend::bbolt::Meta::decode(b"").unwrap_err());
    let errors = [
        boxed(varve_mvcc::Error::EmptyKey),
        boxed(varve_mvcc::store::WatchError::EmptyRange),
        boxed(varve_backend::Error::invalid("no name")),
    ];
    let said = thread::spawn(move || errors.map(|error| error.to_string()));
    let expected = [
        "key is not provided",
        "mvcc: watcher range is empty",
        "invalid input: no name",
    ];
    assert_eq!(said.join().unwrap(), expected);
}

#[test]
fn the_task_tracker_pages_and_sums() {
    let output = Command::new(varve_testkit::example("tasks"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout).unwrap();
    assert_eq!(printed, "open: design, build\nopen: test\nhours: 4.5\n");
}
