//! etcd 3.6 and later panic if they replay a client's v2 request, so an upgrade must leave none after the snapshot.
use varve_testkit::{CLIENT_PORT, HttpRequest, wait_for};
use varve_vfs::RealFs;
use varve_wal::Wal;

use crate::harness::{Member, require_varve, scratch};

#[test]
fn an_upgrade_takes_a_snapshot_over_a_v2_request() {
    require_varve();
    // After a crash, the request is not in the database yet, so it counts as a new entry.
    for crashes in [false, true] {
        let scratch = scratch();
        let mut member = Member::new(scratch.path());
        let (fs, dir) = (RealFs::shared(), member.data_dir.join("member/wal"));
        let replays_request = || {
            let start = Wal::valid_snapshot_entries(&fs, &dir).ok()?.pop()?;
            let replay = Wal::open_read_only(&fs, &dir, &start)
                .ok()?
                .read_all()
                .ok()?;
            let mut requests = replay.entries.iter().flat_map(|entry| &entry.data);
            Some(requests.any(|data| data.windows(6).any(|it| it == b"absent")))
        };
        member
            .program
            .flags
            .extend(["--enable-v2", "--backend-batch-interval=1h"].map(str::to_owned));
        let server = member.start();
        // Varve logs no read. A failed deletion also leaves a request, and no key.
        let response =
            HttpRequest::new("DELETE", "/v2/keys/absent").send((server.address, CLIENT_PORT));
        assert_eq!(response.unwrap().status(), 404);
        if crashes {
            server.kill();
        } else {
            server.stop();
        }
        assert_eq!(replays_request(), Some(true));

        member.program.flags = vec!["--compat-version=3.6".to_owned()];
        let _server = member.start();
        wait_for("a snapshot after the request", || {
            replays_request().filter(|it| !it)
        });
    }
}
