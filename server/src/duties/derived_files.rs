//! Reports the files that the storage layers have failed to write. They continue without them, and retry by themselves.
use std::sync::Arc;
use std::time::Duration;

use crate::member::core::Core;

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(core: Arc<Core>) {
    let (store, faults) = (core.store(), core.metrics().faults());
    loop {
        faults.set_derived_file("checksums", store.backend().engine().checksum_write_error());
        faults.set_derived_file("index", store.index_write_error());
        tokio::time::sleep(INTERVAL).await;
    }
}
