use std::path::Path;

use varve_state::layout::DataDir;
use varve_state::log_check::{LogCheck, Record};
use varve_vfs::SimFs;
use varve_wal::WalOptions;

use super::*;

#[test]
fn an_unreadable_wal_does_not_count_as_one_that_was_never_restored() {
    let (fs, dir) = (
        SimFs::new().shared(),
        DataDir::new(Path::new("/data"), None),
    );
    fs.create_dir_all(&dir.snap, 0o700).unwrap();
    let options = WalOptions {
        prefill: false,
        inline_pipeline: true,
        ..WalOptions::default()
    };
    let boot = varve_raftnode::create(&fs, &dir.wal, &dir.snap, &[], 1, 2, options).unwrap();
    let recorder = Arc::new(Recorder::new(&fs, &dir, Record(1, LogCheck::Due, None)));
    let check = || RestoreCheck::new(Arc::clone(&recorder), &boot, None, false);
    check().unwrap();
    fs.rename(&dir.wal, Path::new("/data/unmounted")).unwrap();
    let error = check().unwrap_err().to_string();
    assert!(error.contains("/data/member/wal"), "{error}");
}
