//! etcd 3.6 and later panic if they replay a client's v2 request, so an upgrade must leave none after the snapshot.
use varve_testkit::wait_for;
use varve_vfs::RealFs;
use varve_wal::Wal;

use crate::harness::{Member, require_varve, scratch};

#[test]
fn an_upgrade_takes_a_snapshot_over_a_v2_read() {
    require_varve();
    // After a crash, the read is not in the database yet, so it counts as a new entry.
    for crashes in [false, true] {
        let scratch = scratch();
        let mut member = Member::new(scratch.path());
        let (fs, dir) = (RealFs::shared(), member.data_dir.join("member/wal"));
        let replays_read = || {
            let start = Wal::valid_snapshot_entries(&fs, &dir).ok()?.pop()?;
            let replay = Wal::open_read_only(&fs, &dir, &start)
                .ok()?
                .read_all()
                .ok()?;
            let mut requests = replay.entries.iter().flat_map(|entry| &entry.data);
            Some(requests.any(|data| data.windows(4).any(|it| it == b"QGET")))
        };
        member
            .program
            .flags
            .extend(["--enable-v2", "--backend-batch-interval=1h"].map(str::to_owned));
        let server = member.start();
        server.get("/v2/keys/?quorum=true").unwrap();
        if crashes {
            server.kill()
        } else {
            server.stop()
        }
        assert_eq!(replays_read(), Some(true));

        member.program.flags = vec!["--compat-version=3.6".to_owned()];
        let _server = member.start();
        wait_for("a snapshot after the read", || {
            replays_read().filter(|it| !it)
        });
    }
}
