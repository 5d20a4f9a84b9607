//! A real API server uses only the standby, and outlives the loss of the primary.
use std::collections::BTreeMap;

use parking_lot::Mutex;
use varve_proto::etcdserverpb::RangeRequest;

use super::{join, primary, promote};
use crate::client::{Client, block_on, get, put, revision};
use crate::cluster::group::{Group, varve, wait_for};
use crate::cluster::kubernetes::ApiServer;

const WRITERS: usize = 4;

/// Kills the voters under load. Returns the acknowledged keys by revision, and a revision that the standby has served.
fn kill_under_load(group: &mut Group, standby: usize) -> (BTreeMap<i64, String>, i64) {
    let acknowledged = Mutex::new(BTreeMap::new());
    let served = std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (url, acknowledged) = (group.seats[writer % standby].client_url(), &acknowledged);
            scope.spawn(move || {
                block_on(async {
                    let mut client = Client::connect_to(url).await;
                    for key in (0..u32::MAX).map(|n| format!("load/{writer}/{n}")) {
                        let Ok(response) = client.kv.put(put(&key, "value")).await else {
                            break;
                        };
                        acknowledged
                            .lock()
                            .insert(revision(response.into_inner().header), key);
                    }
                });
            });
        }
        let last_of = |count| wait_for("writes", || acknowledged.lock().keys().nth(count).copied());
        let served = last_of(100);
        group.wait_healthy(standby);
        last_of(300);
        for voter in &mut group.seats[0..standby] {
            voter.kill();
        }
        served
    });
    (acknowledged.into_inner(), served)
}

#[test]
#[ignore = "needs Kubernetes (VARVE_KUBERNETES, VARVE_KUBERNETES_APISERVER)"]
fn an_api_server_on_a_learner_recovers_after_a_promotion() {
    let mut group = primary(vec![varve("3.6"); 3], &[]);
    let standby = group.add_seat(varve("3.6"));
    join(&mut group, standby, &[0, 1, 2]);
    let mut api = ApiServer::start(&group, standby, &[]);
    api.await_output("get --raw /readyz", "ok");
    api.await_output("create configmap before", "created");

    let (acknowledged, served) = kill_under_load(&mut group, standby);
    group.seats[standby].stop();
    let last = promote(&mut group, standby);
    assert!(last >= served);
    group.restart(standby);

    let stored = block_on(async {
        let mut client = Client::connect_to(group.seats[standby].client_url()).await;
        let load = RangeRequest {
            range_end: "load0".into(),
            ..get("load/")
        };
        client.kv.range(load).await.unwrap().into_inner().kvs
    });
    let mut stored: BTreeMap<_, _> = stored
        .into_iter()
        .map(|pair| (pair.key.to_vec(), pair.mod_revision))
        .collect();
    for (revision, key) in &acknowledged {
        assert_eq!(
            stored.remove(key.as_bytes()),
            (*revision <= last).then_some(*revision),
            "{key}"
        );
    }
    assert!(
        stored.len() <= WRITERS,
        "only writes in flight can be unacknowledged"
    );

    let resume = acknowledged.keys().last().unwrap() + 1;
    let error = group.ctl_fails(
        &[standby],
        &["watch", "load/", "--prefix", &format!("--rev={resume}")],
    );
    assert!(error.contains("compacted"), "{error}");

    api.await_output("get --raw /readyz", "ok");
    api.await_output("get configmap before", "before");
    api.await_output("create configmap after", "created");
    // Version 0 is served from the watch cache, which has to notice the compaction and reload.
    api.await_output(
        "get --raw /api/v1/namespaces/default/configmaps?resourceVersion=0",
        r#""name":"after""#,
    );
}
