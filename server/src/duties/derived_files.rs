//! Reports the files that the storage layers have failed to write. They continue without them, and retry by themselves.
use std::sync::Arc;
use std::time::Duration;

use crate::member::core::Core;

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(core: Arc<Core>) {
    let (store, faults) = (core.store(), core.metrics().faults());
    let mut relieved_at = None;
    loop {
        faults.set_derived_file("checksums", store.backend().engine().checksum_write_error());
        faults.set_derived_file("index", store.index_write_error());
        let deferred_by = store.backend().deferred_by();
        if store.failure().is_none() {
            faults.set_commits_deferred(deferred_by.as_ref());
        }
        // Later readers pin only the last commit, which is needed anyway, so a backup can still finish.
        let commits = store.backend().commit_stats().commits;
        if deferred_by.is_some() && relieved_at.replace(commits) != Some(commits) {
            core.readers().make_room();
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
