use varve_backend::{BackendOptions, Bucket};
use varve_state::database::{Database, EngineOptions};
use varve_vfs::SimFs;

use super::*;
use crate::config::EngineKind;

const ROWS: Bucket = Bucket::new("rows");

#[test]
fn a_reader_delays_or_fails_a_defragmentation() {
    for kind in [EngineKind::Btree, EngineKind::Lsm] {
        let mut options = EngineOptions::default();
        options.lsm.background = false;
        let database = Database::find(&SimFs::new().shared(), "/".as_ref(), Some(kind), options);
        let engine = database.unwrap().open().unwrap();
        let backend = Backend::open(engine, BackendOptions::manual()).unwrap();
        for row in 0..100 {
            backend
                .begin()
                .put(ROWS, vec![row].into(), vec![row; 10_000].into());
        }
        backend.force_commit().unwrap();
        let mut transfer = Some(backend.export().unwrap());
        for row in 1..100 {
            backend.begin().delete(ROWS, vec![row].into());
        }

        let status = reclaim(&backend, || false).unwrap_err();
        assert!(
            status.message().contains("still holds"),
            "{kind:?}: {status}"
        );
        let reclaimed = reclaim(&backend, || transfer.take().is_some()).unwrap();
        assert!(
            transfer.is_none() && reclaimed.bytes_after < 100_000,
            "{kind:?}: {reclaimed:?}"
        );
    }
}
