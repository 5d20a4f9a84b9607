//! A restored snapshot has a new cluster ID, and names no history.
use serde_json::Value;

use super::recovery::{url_of, utl};
use super::*;
use crate::cluster::group::{Group, varve};

/// Returns the archive's histories, once one of them has a new put.
fn put_archived(group: &Group, url: &str) -> Vec<Value> {
    let put = group.ctl_at_last(&[0], &["put", "k", "v", "-w=json"]);
    let put: Value = serde_json::from_str(&put).unwrap();
    wait_for("the archived put", || {
        let list = utl(&[], &["archive", "list", "--from", url, "-w=json"]).ok()?;
        let list: Value = serde_json::from_str(&list).unwrap();
        let histories = list["histories"].as_array()?;
        let has_put = |it: &Value| it["ranges"][0]["to"]["revision"] == put["header"]["revision"];
        histories.iter().any(has_put).then(|| histories.clone())
    })
}

#[test]
fn it_supersedes_only_the_histories_with_its_token() {
    require_varve();
    let archive = scratch();
    let url = url_of(&archive);
    let mut group = Group::new(vec![varve("3.6")]).unwrap();
    group
        .flags
        .extend([format!("--archive={url}"), "--archive-lag=100ms".to_owned()]);
    group.start_all();
    let backup = group.dir.path().join("backup").display().to_string();
    put_archived(&group, &url);
    group.ctl(&[0], &["snapshot", "save", &backup]);
    put_archived(&group, &url);

    for (token, current) in [("tkn", 1), ("other", 2)] {
        group.seats[0].kill();
        let seat = &group.seats[0];
        std::fs::remove_dir_all(&seat.data_dir).unwrap();
        let token = format!("--initial-cluster-token={token}");
        let args = [
            "snapshot",
            "restore",
            &backup,
            &token,
            &format!("--data-dir={}", seat.data_dir.display()),
            &format!("--name={}", seat.name),
            &format!("--initial-cluster={}", group.initial_cluster(&[0])),
            &format!("--initial-advertise-peer-urls={}", seat.peer_url()),
        ];
        utl(&[], &args).unwrap();
        group.flags.push(token);
        group.start(0, &[0], "new");
        let histories = put_archived(&group, &url);
        let live = histories.iter().filter(|it| it["superseded_by"].is_null());
        assert_eq!(live.count(), current, "{histories:?}");
    }
}
