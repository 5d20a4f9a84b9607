//! Whether the checks that read the whole database can finish in time.
use std::time::Duration;

use varve_diagnosis::units::signed_size;
use varve_diagnosis::{Examined, Finding};

/// The throughput of a common cloud volume.
const BYTES_PER_SECOND: u64 = 125 << 20;
/// That of a cached database. It is worth a try on members that end a scan when their client leaves.
const CACHED_BYTES_PER_SECOND: u64 = 1 << 30;
/// Only such members have this metric.
const SNAPSHOT_SIZE: &str = "varve_backend_snapshot_size_bytes";

/// The note to print instead of scanning. etcd continues a scan after its client has timed out, and writes can stall meanwhile.
pub(super) fn skipped(members: &[Examined<'_>], timeout: Duration) -> Option<Finding> {
    let statuses = members.iter().filter_map(|it| it.status.ok());
    let bytes = statuses.map(|status| status.db_size_in_use).max()?;
    let seconds = bytes.unsigned_abs() / BYTES_PER_SECOND;
    let cancels = |it: &Examined<'_>| {
        it.status.is_err() || it.metrics.is_some_and(|it| it.sum(SNAPSHOT_SIZE).is_some())
    };
    let expected = if members.iter().all(cancels) {
        bytes.unsigned_abs() / CACHED_BYTES_PER_SECOND
    } else {
        seconds
    };
    (Duration::from_secs(expected) > timeout).then(|| {
        Finding::note(
            "Data was not compared, and space usage was not checked",
            format!(
                "Both read the whole database ({}), which may take longer than --command-timeout.",
                signed_size(bytes)
            ),
        )
        .step(format!(
            "To run them, add --command-timeout={}s. All voters then scan at once, which can stall writes on etcd.",
            seconds * 2
        ))
    })
}

#[cfg(test)]
mod tests {
    use varve_client::proto::etcdserverpb::{Member, StatusResponse};
    use varve_diagnosis::failure::{Cause, Failure};

    use super::*;

    #[test]
    fn a_large_database_is_scanned_only_with_the_suggested_timeout() {
        let skipped_with = |metrics, db_size_in_use, seconds| {
            let member = Member::default();
            let large = StatusResponse {
                db_size_in_use,
                ..StatusResponse::default()
            };
            let small = StatusResponse::default();
            let down = Failure::new(Cause::Refused, "down");
            let members = [Ok(&small), Err(&down), Ok(&large)].map(|status| Examined {
                member: &member,
                status,
                bypassed: None,
                metrics,
            });
            skipped(&members, Duration::from_secs(seconds))
        };
        let varve = varve_diagnosis::Metrics::parse(&format!("{SNAPSHOT_SIZE} 1\n"));
        assert_eq!(skipped_with(Some(&varve), 4 << 30, 5), None);
        assert!(skipped_with(Some(&varve), 30 << 30, 5).is_some());
        let skipped = |bytes, seconds| skipped_with(None, bytes, seconds);
        assert!(skipped(4 << 30, 5).is_some());
        assert_eq!(skipped(500 << 20, 5), None);
        let note = skipped(30 << 30, 5).unwrap();
        assert!(note.steps[0].contains("--command-timeout=490s"), "{note:?}");
        assert_eq!(skipped(30 << 30, 490), None);
    }
}
