//! Room and disks.
use super::{Cluster, Examined, Finding};
use crate::metrics::{Metrics, millis};
use crate::remedy::{Remedy, Subject};
use crate::units::signed_size;

/// 99 of 100 writes to a disk that is good enough take less. The bounds are those that etcd's documentation gives.
const SLOW_FSYNC_SECONDS: f64 = 0.010;
const SLOW_COMMIT_SECONDS: f64 = 0.025;
/// With fewer samples, the p99 is just the slowest one.
const MIN_DISK_SAMPLES: f64 = 100.0;
const FSYNC: &str = "etcd_disk_wal_fsync_duration_seconds";
const COMMIT: &str = "etcd_disk_backend_commit_duration_seconds";
/// More than an archive takes by `--archive-lag` and a busy moment.
const ARCHIVE_SECONDS: f64 = 60.0;
/// Part of the quota from which on it is time to act, in percent.
const FULL: i64 = 80;
/// Unused space that is worth a defragmentation.
const UNUSED_BYTES: i64 = 256 << 20;
/// A metric that no etcd has.
const ONLY_VARVE: &str = "varve_client_in_flight_bytes";

pub(super) fn diagnose(members: &[Examined<'_>], cluster: &Cluster) -> Vec<Finding> {
    let mut found: Vec<Finding> = members
        .iter()
        .filter_map(|it| reserve(it, cluster))
        .collect();
    found.extend(members.iter().filter_map(full_disk));
    found.extend(members.iter().flat_map(|it| sizes(it, cluster)));
    found.extend(uncompressed(members));
    let largest = members
        .iter()
        .filter_map(|it| Some(it.status.ok()?.db_size));
    if let Some(largest) = largest.max() {
        let largest = signed_size(largest);
        found.push(Finding::good(format!("Largest database: {largest}")));
    }
    found.extend(disks(members));
    found.extend(archives(members));
    found.extend(members.iter().filter_map(unarchived_override));
    found
}

/// The member still serves from memory, so nothing else shows this.
fn full_disk(member: &Examined<'_>) -> Option<Finding> {
    (member.metrics?.sum("varve_backend_commits_deferred")? >= 1.0).then(|| {
        Finding::bad(
            format!("The disk of member {} is full", member.name()),
            "It cannot commit to its database, and stops once its WAL is full too.",
        )
        .step("Free space outside its data directory. See 'A full disk' in the guide.")
    })
}

/// Near its quota, a Varve member rejects writes without raising an alarm.
fn reserve(member: &Examined<'_>, cluster: &Cluster) -> Option<Finding> {
    if member.metrics?.sum("varve_quota_reserve_active")? < 1.0 {
        return None;
    }
    let finding = Finding::bad(
        format!(
            "Member {} rejects writes because its database is near the quota",
            member.name()
        ),
        format!(
            "It reserves the remaining space for Kubernetes' compactor, and raises no NOSPACE alarm. Writes resume once a compaction frees space.{}",
            cluster.growth
        ),
    );
    let steps = [
        "To see usage by prefix:",
        &Remedy::ShowSpace.for_cluster(),
        "Delete unneeded keys or increase --quota-backend-bytes. Then discard the history, which undo reads, and resume writes:",
        &Remedy::FreeSpace.for_cluster(),
    ];
    Some(cluster.advise(finding, &steps))
}

/// Whether a database is so near its quota that it is time to act. A quota that is not positive is disabled.
pub fn is_nearly_full(size: i64, quota: i64) -> bool {
    quota > 0 && size / FULL > quota / 100
}

fn sizes(member: &Examined<'_>, cluster: &Cluster) -> Vec<Finding> {
    let Ok(status) = member.status else {
        return Vec::new();
    };
    let (size, used, name) = (status.db_size, status.db_size_in_use, member.name());
    let mut found = Vec::new();
    let quota = member.quota().unwrap_or(0);
    if is_nearly_full(size, quota) {
        let (size, quota) = (signed_size(size), signed_size(quota));
        let what = format!("Member {name}: database uses {size} of its {quota} quota");
        let why = format!(
            "Writes are rejected once the quota is exceeded.{}",
            cluster.growth
        );
        let steps = [
            "Delete unneeded keys or increase --quota-backend-bytes. To discard the history, which undo reads, and defragment:",
            &Remedy::FreeSpace.for_cluster(),
        ];
        found.push(cluster.advise(Finding::bad(what, why), &steps));
    }
    // A Varve gives it back by itself. Without metrics nobody knows what the member is.
    let is_etcd = member
        .metrics
        .is_some_and(|it| it.sum(ONLY_VARVE).is_none());
    if size - used > UNUSED_BYTES && used < size / 2 && is_etcd {
        let (unused, size) = (signed_size(size - used), signed_size(size));
        let what = format!("Member {name}: {unused} of the {size} database is unused");
        let subject = Subject {
            client_url: member
                .member
                .client_urls
                .first()
                .cloned()
                .unwrap_or_default(),
            ..Subject::default()
        };
        let why = "Defragmentation reclaims this space. etcd blocks requests while it runs.";
        let unused = Finding::note(what, why);
        found.push(unused.step(Remedy::Defragment.command(&subject)));
    }
    found
}

/// An `lsm` member's quota counts compressed bytes. All members have the same data, so the smallest quota matters.
#[expect(clippy::cast_possible_truncation, reason = "sizes, as floats")]
fn uncompressed(members: &[Examined<'_>]) -> Option<Finding> {
    let snapshots = members.iter().filter_map(|it| {
        let bytes = it.gauge("varve_backend_snapshot_size_bytes")? as i64;
        // On `btree` the two are equal, and `sizes` reports the quota.
        (bytes != it.gauge("etcd_mvcc_db_total_size_in_bytes")? as i64).then_some(bytes)
    });
    let bytes = snapshots.max()?;
    let quotas = members
        .iter()
        .filter_map(|it| Some((it.quota().filter(|quota| *quota > 0)?, it.name())));
    let (quota, name) = quotas.min().filter(|(quota, _)| bytes > *quota)?;
    let (size, quota) = (signed_size(bytes), signed_size(quota));
    let finding = Finding::note(
        format!(
            "Uncompressed, the data needs about {size}, more than the {quota} quota of member {name}"
        ),
        "Only lsm compresses it. With that quota, a btree or etcd member raises NOSPACE after a join, a restore or a conversion.",
    );
    Some(finding.step(format!(
        "Give such members a --quota-backend-bytes above {size}. On any engine, a joining member needs {size} of free disk space for the snapshot that it receives."
    )))
}

pub(super) fn unassessed_disks(members: &[Examined<'_>]) -> Option<Finding> {
    let has_few_samples = |member: &&Examined<'_>| {
        member.metrics.is_some_and(|metrics| {
            let bucket = metrics.quantile_bucket(FSYNC, 0.99, &Metrics::default());
            bucket.is_none_or(|bucket| bucket.samples < MIN_DISK_SAMPLES)
        })
    };
    let names: Vec<_> = members
        .iter()
        .filter(has_few_samples)
        .map(Examined::name)
        .collect();
    (!names.is_empty()).then(|| {
        Finding::note(
            format!("Disk latency was not assessed on: {}", names.join(", ")),
            format!("A p99 needs at least {MIN_DISK_SAMPLES} WAL fsyncs since the member started."),
        )
    })
}

fn disks(members: &[Examined<'_>]) -> Vec<Finding> {
    let nothing = Metrics::default();
    let (mut found, mut slowest) = (Vec::new(), 0.0_f64);
    for member in members {
        for (what, metric, limit) in [
            ("WAL fsync", FSYNC, SLOW_FSYNC_SECONDS),
            ("backend commit", COMMIT, SLOW_COMMIT_SECONDS),
        ] {
            let metrics = member.metrics;
            let bucket = metrics.and_then(|it| it.quantile_bucket(metric, 0.99, &nothing));
            let Some(bucket) = bucket.filter(|it| it.samples >= MIN_DISK_SAMPLES) else {
                continue;
            };
            let (lower, upper) = (bucket.lower, bucket.upper);
            slowest = slowest.max(upper);
            if upper > limit {
                let range = if upper.is_finite() {
                    format!("between {} and {}", millis(lower), millis(upper))
                } else {
                    format!("above {}", millis(lower))
                };
                let summary = format!(
                    "Member {}: {what} p99 is {range} ms (recommended: under {:.0} ms)",
                    member.name(),
                    limit * 1e3
                );
                let impact = "Slow disks delay writes, especially on the leader.";
                let slow = if lower >= limit {
                    Finding::bad(summary, impact)
                } else {
                    Finding::note(summary, impact)
                };
                found.push(slow.step("Use a dedicated SSD."));
            }
        }
    }
    if slowest > 0.0 && slowest <= SLOW_FSYNC_SECONDS {
        found.push(Finding::good(format!(
            "Disk latency: p99 is at most {} ms",
            millis(slowest)
        )));
    }
    found
}

/// Only the kept member knows of an override, and it can tell no archive but its own.
fn unarchived_override(member: &Examined<'_>) -> Option<Finding> {
    let is_overridden = member.gauge("varve_server_verdict_overridden") > Some(0.0);
    let has_archive = member.gauge("varve_archive_behind_seconds").is_some();
    (is_overridden && !has_archive).then(|| {
        let what = format!("Member {}: earlier backups can have the rejected data", member.name());
        let why = "Its data was kept against a quorum's. It does not archive, so an archive of the removed members still restores theirs.";
        Finding::note(what, why).step(
            "If they had an archive, restart this member with the same --archive settings. Take a new snapshot.",
        )
    })
}

fn paused_archive(member: &Examined<'_>) -> Option<Finding> {
    let metrics = member.metrics?;
    let is_paused = |reason| metrics.sum_of("varve_archive_paused", reason) > Some(0.0);
    let (cause, step) = if is_paused("encryption") {
        (
            "lacks the archive's key",
            "The archive is encrypted. Restart the member with that key in --archive-key-file. To stop encrypting, archive to a new URL.",
        )
    } else if is_paused("disk_space") {
        (
            "needs the space",
            "The archive is on the member's own file system. Move it to another disk, free space, or set a lower --quota-backend-bytes. The member's log has the sizes.",
        )
    } else if is_paused("outvoted") {
        (
            "has other data than a quorum",
            "Restores ignore its base snapshots. Repair or replace the member, and make sure that another member archives meanwhile.",
        )
    } else {
        return None;
    };
    let name = member.name();
    let what = format!("Member {name}: archiving is paused, because the member {cause}");
    Some(
        Finding::bad(
            what,
            "Its latest writes may not be recoverable from the archive.",
        )
        .step(step),
    )
}

/// Only a Varve has one, with `--archive`.
pub(super) fn archives(members: &[Examined<'_>]) -> Vec<Finding> {
    let behind = members.iter().filter_map(|member| {
        let seconds = member.metrics?.sum("varve_archive_behind_seconds")?;
        Some((member, seconds))
    });
    let (mut found, mut fresh) = (Vec::new(), 0);
    for (member, seconds) in behind {
        if member.gauge("varve_archive_competing_histories") > Some(0.0) {
            let what = format!("Member {}: archive has competing histories", member.name());
            let why = "The member has also run with other data, for example before its volume was mounted, or both a restored cluster and its original have run. Each history lacks the other's writes, and a restore needs --timeline.";
            found.push(Finding::bad(what, why).step(
                "Compare the histories with varveutl archive list, and recover any writes that you need. Then give the cluster a new --archive URL.",
            ));
        } else if member.gauge("varve_archive_foreign_histories") > Some(0.0) {
            let what = format!(
                "Member {}: archive also has another cluster's history",
                member.name()
            );
            let why = "This cluster was restored from a snapshot with a new token, or shares the URL. varveutl archive verify, a restore and varve recover fail without --timeline.";
            found.push(Finding::note(what, why).step("Give the cluster its own --archive URL."));
        }
        if let Some(paused) = paused_archive(member) {
            found.push(paused);
            continue;
        }
        let revision = member
            .metrics
            .and_then(|metrics| metrics.sum("varve_archive_restorable_revision"));
        if revision.is_some_and(|revision| revision < 1.0) {
            let what = format!(
                "Member {}: archive has no verified recovery point",
                member.name()
            );
            let unverified = Finding::bad(what, "A restore from this archive may fail.");
            found.push(unverified.step(
                "After a start, wait for the base snapshot to upload. Otherwise, check the member's log.",
            ));
            continue;
        }
        if seconds <= ARCHIVE_SECONDS {
            fresh += 1;
            continue;
        }
        let what = format!("Member {}: archive is {seconds:.0} s behind", member.name());
        let late = Finding::bad(
            what,
            "Writes from that period cannot be recovered from this archive yet.",
        );
        found.push(late.step(
            "The archive destination may be unreachable, unreadable, full or slow, or the member has no quorum. Check the member's log.",
        ));
    }
    if fresh > 0 {
        found.push(Finding::good(format!(
            "Archives verified and up to date: {fresh}"
        )));
    }
    found
}
