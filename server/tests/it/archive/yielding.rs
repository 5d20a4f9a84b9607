//! A hung upload and a comparison's pin give way to writes and to a defragmentation.
use std::sync::mpsc;

use varve_proto::etcdserverpb::{CompactionRequest, DefragmentRequest, StatusRequest};
use varve_testkit::{HttpRequest, PEER_PORT, TIMEOUT};

use super::bucket::Bucket;
use super::{archived, metric};
use crate::client::{Client, block_on};
use crate::cluster::group::wait_for;
use crate::harness::{Server, require_varve, scratch};

/// Overwrites every key, and leaves no history.
async fn overwrite(client: &mut Client, value_bytes: usize) {
    for key in 0..40 {
        let revision = client.put(&key.to_string(), &"v".repeat(value_bytes)).await;
        if key % 2 == 1 {
            let request = CompactionRequest {
                revision,
                physical: true,
            };
            client.kv.compact(request).await.unwrap();
        }
    }
}

/// Runs `work` while the base of a database at two thirds of its quota is stuck. The base must fail for `reason`, and be
/// taken again.
fn during_a_hung_base(engine: &str, reason: &str, work: impl AsyncFnOnce(&Server, Client)) {
    require_varve();
    let (dir, bucket) = (scratch(), Bucket::start());
    let mut member = archived(dir.path(), "s3://backups/varve", &bucket.environment());
    member
        .flags
        .extend([engine, "--quota-backend-bytes=6000000"].map(str::to_owned));
    let server = member.start();
    block_on(async { overwrite(&mut Client::connect(&server).await, 100_000).await });
    server.stop();

    let ((hang, has_hung), (resume, is_resumed)) = (mpsc::channel(), mpsc::channel::<()>());
    bucket.intercept(move |request| {
        if request.method == "PUT" && request.key.contains("/state-") {
            _ = hang.send(());
            _ = is_resumed.recv();
        }
        None
    });
    let server = member.start();
    has_hung.recv_timeout(TIMEOUT).unwrap();
    block_on(async { work(&server, Client::connect(&server).await).await });
    drop(resume);
    wait_for("a new base", || {
        (metric(&server, "varve_archive_restorable_revision") > 0).then_some(())
    });
    let output = server.output();
    let mut failures = output
        .lines()
        .filter(|line| line.contains("failed to archive a base"));
    assert!(failures.any(|line| line.contains(reason)), "{output}");
}

#[test]
fn a_hung_base_does_not_exhaust_the_quota() {
    during_a_hung_base(
        "--backend=btree",
        "--quota-backend-bytes",
        async |_, mut client| {
            overwrite(&mut client, 100_000).await;
        },
    );
}

#[test]
fn a_hung_base_and_a_pin_do_not_block_a_defragmentation() {
    for engine in ["--backend=btree", "--backend=lsm"] {
        during_a_hung_base(engine, "defragmentation", async |server, mut client| {
            let status = client
                .maintenance
                .status(StatusRequest {})
                .await
                .unwrap()
                .into_inner();
            let cluster_id = format!("{:x}", status.header.unwrap().cluster_id);
            let index = status.raft_applied_index;
            let pin = HttpRequest::new("POST", "/varve/state")
                .header("x-etcd-cluster-id", &cluster_id)
                .body(format!(
                    r#"{{"index":{index},"hash_keys":false,"is_paced":false}}"#
                ));
            assert_eq!(
                pin.send((server.address, PEER_PORT)).unwrap().text(),
                r#""pinned""#
            );
            overwrite(&mut client, 1).await;
            client
                .maintenance
                .defragment(DefragmentRequest {})
                .await
                .unwrap();
            let status = client
                .maintenance
                .status(StatusRequest {})
                .await
                .unwrap()
                .into_inner();
            assert!(status.db_size < 400_000, "{engine}: {}", status.db_size);
        });
    }
}
