//! Only a side file that can hold a finding blocks a start, and the error names a remedy that works.
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};

use crate::harness::{Member, require_varve, scratch};

#[test]
fn only_an_unreadable_finding_blocks_a_start() {
    require_varve();
    let scratch = scratch();
    let mut member = Member::new(scratch.path()).in_etcds_file();
    member.flags.push(format!(
        "--wal-dir={}",
        scratch.path().join("wal").display()
    ));
    member.start().stop();
    let path = |name| member.data_dir.join("member").join(name);
    // A link to itself is unreadable for root too.
    let make_unreadable = |name| {
        fs::write(path(name), "").unwrap();
        fs::remove_file(path(name)).unwrap();
        symlink(name, path(name)).unwrap();
    };
    let (others, findings) = (
        ["identity", "joined-version", "join", "rejected-learners"],
        ["log-check", "repair"],
    );
    for name in others.into_iter().chain(findings) {
        fs::write(path(name), "{corrupt").unwrap();
    }
    member.start().stop();

    others.into_iter().for_each(make_unreadable);
    // Without the database's fingerprint, the start consults the identity.
    fs::remove_file(path("snap/db.sums")).unwrap();
    member.start().stop();
    assert!(fs::read(path("identity")).unwrap().starts_with(b"["));

    // Nothing else has this file's contents, so corruption counts too.
    fs::write(path("override"), "{corrupt").unwrap();
    let output = member.start_refused().output;
    assert!(output.contains("member/override"), "{output}");

    for name in ["override"].into_iter().chain(findings) {
        make_unreadable(name);
        let output = member.start_refused().output;
        assert!(
            output.contains(&format!("member/{name}")) && output.contains("delete the file"),
            "{output}"
        );
        fs::remove_file(path(name)).unwrap();
        member.start().stop();
    }
}

#[test]
#[ignore = "needs root, to change a file's owner"]
fn a_run_as_root_leaves_the_side_files_to_the_directorys_owner() {
    const NOBODY: u32 = 65534;
    require_varve();
    let scratch = scratch();
    let member = Member::new(scratch.path());
    member.start().stop();
    let dir = member.data_dir.join("member");
    for path in [&dir, &dir.join("log-check")] {
        chown(path, Some(NOBODY), None).unwrap();
    }
    member.start().stop();
    assert_eq!(dir.join("log-check").metadata().unwrap().uid(), NOBODY);
}

#[test]
#[ignore = "needs root, to change a file's owner"]
fn a_root_that_cannot_change_owners_runs_and_warns_once() {
    require_varve();
    let scratch = scratch();
    let mut member = Member::new(scratch.path());
    fs::create_dir(&member.data_dir).unwrap();
    chown(&member.data_dir, Some(65534), None).unwrap();
    member.wrapper = ["setpriv", "--bounding-set=-chown", "--inh-caps=-chown"]
        .map(str::to_owned)
        .into();
    let output = member.start().output();
    let warnings: Vec<_> = (output.lines())
        .filter(|line| line.contains("to the owner of its directory"))
        .collect();
    assert!(
        matches!(warnings[..], [line] if line.contains(r#""level":"warn""#) && line.contains("chown -R")),
        "{output}"
    );
}
