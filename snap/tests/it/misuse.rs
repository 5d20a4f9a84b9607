//! Caller mistakes neither delete the current snapshot nor publish a partial database.
use varve_proto::raftpb::Snapshot;
use varve_snap::{SnapName, Snapshotter};
use varve_vfs::{Fs, SimFs};

#[test]
fn commit_fails_after_a_failed_write() {
    let sim = SimFs::new();
    let snapshots = Snapshotter::new(sim.shared(), "/");
    let mut db = snapshots.receive_db(9).unwrap();
    sim.limit_space(Some(100));
    db.write(&[1; 8192]).unwrap_err();
    sim.limit_space(None);
    db.write(b"rest").unwrap_err();
    db.commit().unwrap_err();
    assert!(sim.read_dir(snapshots.dir()).unwrap().is_empty());
}

#[test]
fn purge_keeps_the_current_snapshot() {
    let sim = SimFs::new();
    let snapshots = Snapshotter::new(sim.shared(), "/");
    let mut snapshot = Snapshot::default();
    (snapshot.metadata.term, snapshot.metadata.index) = (1, 9);
    let path = snapshots.save(&snapshot).unwrap();
    snapshots.purge(0, SnapName { term: 1, index: 9 }).unwrap();
    assert!(sim.exists(&path).unwrap());
}
