use varve_backend_btree::BtreeOptions;
use varve_vfs::SimFs;

use super::*;

#[test]
fn a_record_waits_until_the_engine_has_the_unlogged_revision_before_it() {
    let fs = SimFs::new().shared();
    let engine = BtreeEngine::open(fs.clone(), "/db", BtreeOptions::default());
    let engine = Arc::new(engine.unwrap());
    let log = WalLog::new(fs, &engine, true);
    log.bind(Lineage {
        session: 2,
        parent: 1,
        base_revision: 1,
    });
    log.remove().unwrap();
    let record = |revision| Record {
        revision,
        operations: Vec::new(),
    };
    let revisions = || -> Vec<_> {
        let records = log.read().unwrap().records;
        records.iter().map(|record| record.revision).collect()
    };

    // The writer of revision 2 gets its turn after the engine has committed that, and revision 3 has bypassed the log.
    log.push(record(2), 0, 1);
    log.push(record(4), 3, 2);
    assert!(log.sync(2, 1).unwrap());
    assert_eq!(revisions(), [0_i64; 0]);

    assert!(log.sync(4, 3).unwrap());
    assert_eq!(revisions(), [4]);
}
