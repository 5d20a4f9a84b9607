//! A quorum's verdict follows the data into the archive and the offline tools.
use super::recovery::{json, url_of, utl, wait_verified};
use super::*;
use crate::cluster::group::Group;
use crate::cluster::operator::alter;
use crate::harness::{binary, own_address};

const RIGHT: &str = "balance=1000";
const WRONG: &str = "balance=9000";
const VERDICT: &str = "a quorum had different data";

/// A cluster in which only member 2 archives. It has archived a wrong value, and has run again since.
fn forged(url: &str, flags: &[&str]) -> Group {
    require_varve();
    let mut group = Group::new(vec![binary(); 3]).unwrap();
    group.flags = vec!["--backend=btree".to_owned()];
    group.start_all();
    group.ctl_at_last(&[0], &["put", "account", RIGHT]);
    group.equal_hashes();
    group.seats[2].stop();
    let database = group.seats[2].data_dir.join("member/snap/db");
    alter(&database, RIGHT, WRONG);
    std::fs::remove_file(database.with_extension("sums")).unwrap();
    let archiving = [format!("--archive={url}"), "--archive-lag=200ms".to_owned()];
    for flags in [&["--scrub-rate=0"], flags] {
        group.seats[2].flags = archiving.to_vec();
        group.seats[2]
            .flags
            .extend(flags.iter().map(ToString::to_string));
        group.restart(2);
        wait_verified(&group, 2, 2);
        if flags == ["--scrub-rate=0"] {
            group.seats[2].stop();
        }
    }
    group
}

fn account(data_dir: &Path) -> String {
    String::from_utf8(content(data_dir).kvs[0].value.to_vec()).unwrap()
}

fn restore(url: &str, flags: &[&str]) -> Result<String, String> {
    let dir = scratch();
    let data_dir = format!("--data-dir={}", dir.path().display());
    utl(
        &[],
        &[&["restore", "--from", url, &data_dir], flags].concat(),
    )?;
    Ok(account(dir.path()))
}

/// Plans a recovery of an empty member from the archive, and carries it out. Returns the plan.
pub(super) fn recover(url: &str, flags: &[&str]) -> Result<String, String> {
    let dir = scratch();
    let run = |command: &mut Command| {
        let output = command.current_dir(dir.path()).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    };
    let peer_url = format!("http://{}:2380", own_address());
    let program = varve_testkit::program("varve");
    let (_, plan) = run(Command::new(&program)
        .args(["recover", "--alone", "--backend=btree", "--archive", url])
        .args(["--listen-peer-urls", &peer_url])
        .args(["--initial-advertise-peer-urls", &peer_url])
        .args(flags));
    let next = plan
        .lines()
        .find_map(|it| it.strip_prefix("Next command: "));
    let (_, args) = next.ok_or(&plan)?.split_once(" recover ").unwrap();
    let script = format!("exec \"$0\" recover {args}");
    match run(Command::new("sh").args(["-c", &script]).arg(&program)) {
        (true, _) => Ok(plan),
        (false, error) => Err(error),
    }
}

/// The name that selects the oldest outvoted data, once the archive has the verdict.
fn outvoted_name(url: &str) -> String {
    wait_for("the verdict", || {
        let list = json(&[], &["archive", "list", "--from", url]);
        let name = list["histories"][0]["timelines"][0]["outvoted"].as_str();
        name.map(str::to_owned)
    })
}

#[test]
fn no_command_uses_a_fenced_members_data_unless_it_is_selected() {
    let archive = scratch();
    let url = url_of(&archive);
    let mut group = forged(&url, &["--auto-repair=false"]);
    wait_for("the pause", || {
        let line = "varve_archive_paused{reason=\"outvoted\"} 1";
        group.seats[2].metrics()?.contains(line).then_some(())
    });
    let timeline = format!("--timeline={}", outvoted_name(&url));
    let doctor = group.try_ctl(&[0], &["doctor"]);
    let report = String::from_utf8(doctor.stdout).unwrap();
    assert!(report.contains("archiving is paused"), "{report}");
    group.seats[2].stop();

    for result in [restore(&url, &[]), recover(&url, &[])] {
        let error = result.unwrap_err();
        assert!(error.contains("differed from a quorum's"), "{error}");
    }
    assert_eq!(restore(&url, &[&timeline]).unwrap(), WRONG);
    let plan = recover(&url, &[&timeline]).unwrap();
    assert!(plan.contains(VERDICT), "{plan}");

    let dir = group.seats[2].data_dir.display().to_string();
    let database = format!("{dir}/member/snap/db");
    let copy = format!("--data-dir={dir}.copy");
    for args in [
        &["verify", &dir][..],
        &["verify", &database],
        &["snapshot", "restore", &database, "--skip-hash-check", &copy],
    ] {
        let error = utl(&[], args).unwrap_err();
        assert!(error.contains(VERDICT), "{args:?}: {error}");
    }
    let preflight = Command::new(varve_testkit::program("varve"))
        .args(["preflight", "--name=m2", "--data-dir", &dir])
        .args(["--initial-advertise-peer-urls", &group.seats[2].peer_url()])
        .output()
        .unwrap();
    let report = String::from_utf8(preflight.stdout).unwrap();
    assert!(
        preflight.status.success() && report.contains(VERDICT),
        "{report}"
    );

    let plan = utl(&[], &["repair", "--data-dir", &dir, "--apply"]).unwrap();
    assert!(plan.contains("get the quorum's data"), "{plan}");
    group.seats[2].flags.pop();
    group.restart(2);
    wait_verified(&group, 2, 2);
    assert_eq!(restore(&url, &[]).unwrap(), RIGHT);
}

#[test]
fn a_member_that_is_repaired_at_once_withdraws_its_earlier_bases() {
    let archive = scratch();
    let url = url_of(&archive);
    let group = forged(&url, &[]);
    let list = json(&[], &["archive", "list", "--from", &url]);
    let first = &list["histories"][0]["ranges"][0]["from"]["index"];
    let first = format!("--to-index={first}");
    wait_for("the repair", || {
        let output = group.seats[2].output();
        output.contains("rebuilt the database").then_some(())
    });
    group.ctl_at_last(&[0], &["put", "later", "x"]);
    wait_verified(&group, 2, 3);
    assert_eq!(restore(&url, &[]).unwrap(), RIGHT);
    let error = restore(&url, &[&first]).unwrap_err();
    assert!(error.contains("differed from a quorum's"), "{error}");
}

/// Every member archives, and the operator keeps the data of member 2 by calling `keep`, which leads to `revision`.
fn check_override(revision: u64, keep: impl FnOnce(&mut Group)) {
    let archive = scratch();
    let url = url_of(&archive);
    let mut group = forged(&url, &["--auto-repair=false"]);
    outvoted_name(&url);
    let flags = group.seats[2].flags.clone();
    for seat in [0, 1] {
        group.seats[seat].stop();
        group.seats[seat].flags.clone_from(&flags);
        group.restart(seat);
        wait_verified(&group, seat, 2);
    }
    assert_eq!(restore(&url, &[]).unwrap(), RIGHT);

    keep(&mut group);
    wait_verified(&group, 2, revision);
    let to_revision = format!("--to-revision={revision}");
    for is_restarted in [false, true] {
        if is_restarted {
            group.seats[2].stop();
            group.restart(2);
            group.ctl_at_last(&[2], &["put", "later", "x"]);
            wait_verified(&group, 2, revision + 1);
        }
        assert_eq!(restore(&url, &[]).unwrap(), WRONG);
        assert_eq!(restore(&url, &[&to_revision]).unwrap(), WRONG);
        utl(&[], &["archive", "verify", "--from", &url]).unwrap();
    }
}

#[test]
fn removing_the_other_voters_withdraws_their_bases() {
    check_override(2, |group| {
        for seat in [0, 1] {
            let id = group.id(1, seat);
            wait_for("the removal", || {
                // A member that removes itself may stop before it responds.
                let output = group.try_ctl(&[1], &["member", "remove", &id]);
                (output.status.success() || group.seats[seat].has_ended()).then_some(())
            });
        }
    });
}

#[test]
fn forcing_an_outvoted_member_withdraws_the_other_bases() {
    check_override(102, |group| {
        // The others archive a write that the forced member lacks.
        group.seats[2].stop();
        group.ctl_at_last(&[0], &["put", "rejected", "x"]);
        wait_verified(group, 0, 3);
        group.seats[0].kill();
        group.seats[1].kill();
        group.seats[2].flags.push("--bump-revision=100".to_owned());
        group.seats[2].flags.push("--force-new-cluster".to_owned());
        group.restart(2);
        group.seats[2].flags.pop();
    });
}
