//! Takes the steps from the codes in a log record: its remedy, and what its advice recommends besides.

use serde_json::Value;

use super::Advice;

/// The member is replaced if the others have a quorum. Otherwise, the cluster is recovered.
const REPLACE: &[&str] = &[
    "REJOIN",
    "REPLACE",
    "HAS_RUN",
    "NO_DATA",
    "EMPTY_FOUNDER",
    "OTHER_MEMBERS",
    "REMOVED",
    "OTHER_TOKEN",
    "RECOVER",
    "QUORUM_IS_BEHIND",
    "DONOR_DIFFERS",
    "INCONSISTENT",
    "OTHER_HISTORY",
    "OTHER_LEADER",
    "LEFT_OUT",
];
/// The member is replaced, or else its operator has to decide.
const ONLY_REPLACE: &[&str] = &["FORKED", "RESTORED_FOUNDER", "FINISH_RESTORE"];
/// The member starts empty if the other of two voters is intact. Otherwise, the cluster is recovered.
const START_EMPTY: &[&str] = &[
    "ONE_OF_TWO",
    "PARTNER_DIFFERS",
    "DONOR_DIFFERS_OF_TWO",
    "OTHER_HISTORY_OF_TWO",
];
const RECOVER: &[&str] = &[
    "RECOVER_SOLE",
    "AWAIT_QUORUM",
    "WAL_IS_TOO_SHORT",
    "BROKEN_FILES",
    "FINISH_RECOVERY",
    "FOLLOWING",
    "UNCONFIRMED_BOOTSTRAP",
    "NO_PEER",
    "ONE_OF_TWO_BESIDE_ETCD",
    "FINISH_CATCH_UP",
    "SCRUB_DIFFERS",
];
/// A backup is the last resort.
const RESTORE: &[&str] = &[
    "DATABASE_DAMAGE",
    "REPAIR_IS_OFF",
    "WAL_MAY_SUFFICE",
    "SOLE_WAL_MAY_SUFFICE",
    "PEERS_HAVE_DATA",
    "RESTORED_DATABASE",
    "CHECK_DISK",
    "RESTORE_AGAIN",
    "CLEAR_WAL",
];
const SALVAGE: &[&str] = &["LOG_DAMAGE", "DIRECTORY_LOST"];

impl Advice {
    pub(super) fn logged(record: &Value) -> Option<Self> {
        let code = record["advice-code"].as_str()?;
        let is_in = |lists: &[&[&str]]| lists.iter().any(|list| list.contains(&code));
        let remedy = record["remedy"].as_str().unwrap_or_default();
        let command_of = |wanted| {
            Some(
                record["remedy-command"]
                    .as_str()
                    .filter(|_| remedy == wanted)?
                    .to_owned(),
            )
        };
        Some(Self {
            rejoin: remedy == "Rejoin",
            auto_repair: remedy == "AutoRepair",
            repair: matches!(remedy, "Repair" | "RebuildFromWal"),
            move_command: command_of("MoveAside"),
            recover: command_of("Recover"),
            repair_members: command_of("RepairMembers").and_then(|it| shlex::split(&it)),
            replace: is_in(&[REPLACE, ONLY_REPLACE]),
            start_empty: is_in(&[START_EMPTY]),
            stop_old: code == "OTHER_TOKEN",
            bootstrap: code == "UNCONFIRMED_BOOTSTRAP",
            starts_over: is_in(&[REPLACE, START_EMPTY, RECOVER]),
            backup: is_in(&[REPLACE, START_EMPTY, RECOVER, RESTORE]),
            salvage: is_in(&[SALVAGE]),
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use varve_diagnosis::advice::ALL;

    use super::*;

    #[test]
    fn the_servers_own_log_has_the_codes() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("tmp.recover")).unwrap();
        let mut server = std::process::Command::new(varve_testkit::program("varve"));
        server.args([
            "--listen-client-urls=http://127.0.0.1:0",
            "--advertise-client-urls=http://127.0.0.1:0",
        ]);
        server.args(["--listen-peer-urls=http://127.0.0.1:0", "--data-dir"]);
        let log = String::from_utf8(server.arg(dir.path()).output().unwrap().stderr).unwrap();
        let advice = crate::advice::fatal_message(&log).expect(&log).advice;
        assert!(advice.starts_over && !advice.force, "{log}");
        assert!(advice.recover.unwrap().contains("varve recover"));
    }

    /// The drill must not take a step that the operator is not told of, nor omit one.
    #[test]
    fn each_code_leads_to_the_steps_in_its_text() {
        for advice in ALL {
            let logged = Advice::logged(&json!({"advice-code": advice.code})).unwrap();
            let says = |words: &str| advice.text.contains(words);
            let names = |runbook| says(&format!("See '{runbook}'"));
            let replaces = names("Replace a failed member");
            let starts_over =
                replaces || names("Recover a cluster") || names("Members have different data");
            let restores = names("Database corruption") || says("repeat the restore");
            for (step, is_taken, is_told) in [
                (
                    "replace",
                    logged.replace,
                    replaces || says("start it with --join"),
                ),
                ("start empty", logged.start_empty, says("start it empty")),
                ("stop", logged.stop_old, says("stop the old members")),
                (
                    "bootstrap",
                    logged.bootstrap,
                    says("once with --auto-rejoin=false"),
                ),
                ("start over", logged.starts_over, starts_over),
                ("restore", logged.backup, starts_over || restores),
            ] {
                assert_eq!(is_taken, is_told, "{}: {step}", advice.code);
            }
        }
        for code in [
            REPLACE,
            ONLY_REPLACE,
            START_EMPTY,
            RECOVER,
            RESTORE,
            SALVAGE,
        ]
        .concat()
        {
            assert!(ALL.iter().any(|it| it.code == code), "{code}");
        }
    }
}
