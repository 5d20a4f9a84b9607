//! The packaged backup script saves current data or fails.
use std::path::Path;
use std::process::{Command, Output};

use varve_client::proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use varve_client::{Client, Config};

use super::Ctl;
use crate::against_etcd::Etcd;

fn back_up(ctl: &Ctl, dir: &Path, timeout: &str) -> Output {
    script(ctl, dir, timeout).output().unwrap()
}

fn script(ctl: &Ctl, dir: &Path, timeout: &str) -> Command {
    let programs = Path::new(env!("CARGO_BIN_EXE_varvectl")).parent().unwrap();
    let mut command = Command::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../packaging/varve-backup"
    ));
    command
        .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
        .env("VARVE_BACKUP_DIR", dir)
        .env("ETCDCTL_ENDPOINTS", &ctl.endpoint)
        .env("ETCDCTL_DIAL_TIMEOUT", "2m")
        .env("ETCDCTL_COMMAND_TIMEOUT", timeout);
    command
}

/// After `fault`, the script must fail, but `snapshot save` must still work. Returns the script's errors.
fn errors_after(fault: impl FnOnce(&Ctl), timeout: &str) -> String {
    let (server, dir) = (Etcd::varve(), tempfile::tempdir().unwrap());
    let ctl = Ctl {
        endpoint: server.endpoint(),
    };
    let files = || std::fs::read_dir(dir.path()).unwrap().count();
    let healthy = back_up(&ctl, dir.path(), "2m");
    assert!(healthy.status.success(), "{healthy:?}");
    let before = files();

    fault(&ctl);
    let refused = back_up(&ctl, dir.path(), timeout);
    assert_eq!(
        (refused.status.code(), files()),
        (Some(1), before),
        "{refused:?}"
    );
    ctl.good(&[
        "snapshot",
        "save",
        dir.path().join("rescued.db").to_str().unwrap(),
    ]);
    String::from_utf8(refused.stderr).unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_without_a_quorum_is_not_backed_up() {
    let add_absent_voter = |ctl: &Ctl| {
        let url = format!(
            "http://{}:{}",
            varve_testkit::loopback_address(),
            varve_testkit::PEER_PORT
        );
        ctl.good(&["member", "add", "absent", "--peer-urls", &url]);
    };
    let errors = errors_after(add_absent_voter, "1s");
    assert!(errors.contains("the member is not healthy"), "{errors}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_with_a_corrupt_alarm_is_not_backed_up() {
    let raise_alarm = |ctl: &Ctl| {
        let request = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: 0,
            alarm: AlarmType::Corrupt.into(),
        };
        let raise = async {
            Client::new(&Config::new([&ctl.endpoint]))?
                .alarm(request)
                .await
        };
        tokio::runtime::Runtime::new()
            .unwrap()
            .block_on(raise)
            .unwrap();
    };
    let errors = errors_after(raise_alarm, "2m");
    assert!(errors.contains("CORRUPT"), "{errors}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_backup_from_before_a_loss_stays_when_the_revision_catches_up() {
    let (dir, servers) = (
        tempfile::tempdir().unwrap(),
        [(); 2].map(|()| Etcd::varve()),
    );
    let [lost, emptied] = servers.each_ref().map(|server| Ctl {
        endpoint: server.endpoint(),
    });
    let run = |ctl: &Ctl| {
        let mut command = script(ctl, dir.path(), "2m");
        command.env("VARVE_BACKUP_KEEP", "2").output().unwrap()
    };
    lost.good(&["put", "key", "precious"]);
    let saved = String::from_utf8(run(&lost).stdout).unwrap();
    let good = saved
        .trim_end()
        .strip_prefix("saved and verified ")
        .unwrap();
    assert!(run(&emptied).status.success());
    emptied.good(&["put", "key", "new"]);
    for _ in 0..2 {
        let errors = String::from_utf8(run(&emptied).stderr).unwrap();
        assert!(errors.contains(&format!("kept {good}:")), "{errors}");
    }
    assert!(Path::new(good).exists());
}
