//! The remedies for a member with `--config-file`, which ignores etcd's flags.
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use varve_diagnosis::remedy::Remedy;

use super::{
    LSM, advised, cluster, database, quote, recover_and_start, run, wal, with_later_write,
};
use crate::cluster::group::Group;
use crate::cluster::operator::value;
use crate::cluster::repair::{VALUE, failed_start, flip};

/// The keys of the first member's configuration file, which replaces its flags.
struct ConfigFile(Value);

impl ConfigFile {
    fn new(group: &mut Group, engine: Option<&str>) -> Self {
        let seat = &group.seats[0];
        let (client, peer) = (seat.client_url(), seat.peer_url());
        let mut file = Self(json!({
            "name": "m0", "data-dir": seat.data_dir, "wal-dir": wal(group, 0),
            "listen-client-urls": client, "advertise-client-urls": client,
            "listen-peer-urls": peer, "initial-advertise-peer-urls": peer,
        }));
        if let Some(engine) = engine {
            file.0["backend"] = engine.into();
        }
        file.set(group, "initial-cluster-token: \"tkn\"");
        group.flags = vec![format!("--config-file={}", Self::path(group).display())];
        file
    }

    fn path(group: &Group) -> PathBuf {
        group.dir.path().join("etcd's.yaml")
    }

    /// `keys` is `KEY: VALUE, ...`, with values in JSON.
    fn set(&mut self, group: &Group, keys: &str) {
        for pair in keys.split(", ") {
            let (key, value) = pair.split_once(": ").unwrap();
            self.0[key] = serde_json::from_str(value).unwrap();
        }
        std::fs::write(Self::path(group), self.0.to_string()).unwrap();
    }
}

/// The advice of the first member's failed start.
fn last_advice(group: &mut Group) -> String {
    let log = failed_start(group, 0);
    let fatal: Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    fatal["advice"].as_str().unwrap().to_owned()
}

#[test]
fn a_member_with_a_configuration_file_is_told_the_key() {
    let mut group = cluster(1, &[]);
    group.seats[0].stop();
    assert!(flip(&group.seats[0].data_dir.join("member/snap")) > 0);
    let mut file = ConfigFile::new(&mut group, None);
    file.set(&group, "auto-repair: false");
    let advice = last_advice(&mut group);
    let (_, step) = advice.split_once("Next key in ").expect(&advice);
    let (path, key) = step.split_once(": ").unwrap();
    let path = run(&group, &format!("printf %s {path}"), 0);
    assert_eq!(Path::new(&path), ConfigFile::path(&group));
    file.set(&group, key);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn a_flag_that_overrides_the_file_is_corrected_by_a_flag() {
    let mut group = cluster(1, &[]);
    group.seats[0].stop();
    assert!(flip(&group.seats[0].data_dir.join("member/snap")) > 0);
    ConfigFile::new(&mut group, None).set(&group, "auto-repair: false");
    assert!(last_advice(&mut group).ends_with(": auto-repair: true"));
    group.flags.push("--auto-repair=false".to_owned());
    let flag = advised(&mut group, 0, Remedy::AutoRepair);
    group.flags.push(flag);
    group.restart(0);
    assert_eq!(value(&group, 0, "account"), VALUE);
}

#[test]
fn a_recovery_recreates_the_member_of_a_configuration_file() {
    let mut group = cluster(1, &[LSM]);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    ConfigFile::new(&mut group, Some("lsm"));
    let command = advised(&mut group, 0, Remedy::Recover);
    recover_and_start(&mut group, &command, &[]);
}

/// Runs a tool that fails, and returns the operator's recovery. The tool must print none, because the member's variables may
/// name an archive that its configuration file lacks.
#[track_caller]
fn recovery_after(group: &Group, tool: &str) -> String {
    let refusal = run(group, tool, 1);
    assert!(
        refusal.contains("run varve recover") && !refusal.contains("Next command"),
        "{refusal}"
    );
    format!(
        "varve recover --config-file {}",
        quote(&ConfigFile::path(group))
    )
}

#[test]
fn a_failed_repair_leads_to_a_recovery() {
    let mut group = with_later_write();
    group.seats[0].stop();
    for suffix in ["", "sums"] {
        std::fs::remove_file(database(&group).with_extension(suffix)).unwrap();
    }
    ConfigFile::new(&mut group, Some("lsm"));
    let repair = advised(&mut group, 0, Remedy::Repair);
    let command = recovery_after(&group, &repair);
    recover_and_start(&mut group, &command, &["BACKUP"]);
    assert_eq!(value(&group, 0, "later"), "x");
}

#[test]
fn a_recovery_keeps_the_settings_from_variables() {
    let mut group = cluster(1, &[]);
    group.seats[0].stop();
    assert!(flip(&wal(&group, 0)) > 0);
    let variable = format!("ETCD_WAL_DIR={}", wal(&group, 0).display());
    let seat = &mut group.seats[0];
    let flags = std::mem::take(&mut seat.flags);
    let varve = std::mem::replace(&mut seat.program.path, "/usr/bin/env".into());
    seat.program
        .flags
        .splice(..0, [variable, varve.display().to_string()]);
    let command = advised(&mut group, 0, Remedy::Recover);
    group.seats[0].flags = flags;
    group.seats[0].program = crate::harness::binary();
    recover_and_start(&mut group, &command, &[]);
    assert!(wal(&group, 0).join("before-recovery-1").is_dir());
}
