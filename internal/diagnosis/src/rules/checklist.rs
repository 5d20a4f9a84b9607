//! The production checklist: backups, compaction, `--auto-rejoin` and certificate files.
//!
//! These findings are advice, so none is bad. A member reports only the snapshots and compactions since its start, and
//! etcd reports none of its flags. What the metrics cannot prove either way is a note that says so.
use std::time::UNIX_EPOCH;

use super::{Examined, Finding, Weight, certificates, denials, lacks_quorum, seconds, storage};

/// A daily job, with an hour to spare.
const RECENT_SECONDS: f64 = 25.0 * 3600.0;
const SNAPSHOT_SENT: &str = "varve_snapshot_sent_timestamp_seconds";

/// Checks the production checklist. It is not part of [`diagnose`](super::diagnose), because a healthy cluster may ignore it.
pub fn checklist(members: &[Examined<'_>]) -> Vec<Finding> {
    // A gRPC proxy lists itself, without an ID, and has the metrics of only one member.
    if members.iter().all(|it| it.member.id == 0) {
        return Vec::new();
    }
    let mut found = vec![backups(members)];
    // In an outage, advice on flags would distract.
    if !lacks_quorum(members) {
        // The last compaction may have been the last one that was permitted.
        if !denials::is_kubernetes_denied(members) {
            found.push(compaction(members));
        }
        found.extend(rejoin(members));
    }
    found.extend(certificates::diagnose(members));
    found
}

/// For each member, the seconds since the time in a metric. Omits those where it is absent or 0.
fn ages(members: &[Examined<'_>], metric: &str) -> impl Iterator<Item = f64> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    let times = members.iter().filter_map(move |it| it.gauge(metric));
    let times = times.filter(|time| *time > 0.0);
    times.map(move |time| (now - time).max(0.0).floor())
}

fn uptimes(members: &[Examined<'_>]) -> impl Iterator<Item = f64> {
    ages(members, "process_start_time_seconds")
}

/// The names of the members on which a metric is positive, 0 and not reported. Each list is empty or comma-separated.
fn split(members: &[Examined<'_>], metric: &str) -> [String; 3] {
    [Some(true), Some(false), None].map(|state| {
        let has_state = |it: &&Examined<'_>| it.gauge(metric).map(|value| value > 0.0) == state;
        let names = members.iter().filter(has_state).map(Examined::name);
        names.collect::<Vec<_>>().join(", ")
    })
}

fn backups(members: &[Examined<'_>]) -> Finding {
    let age = ages(members, SNAPSHOT_SENT).reduce(f64::min);
    let recent = age.filter(|age| *age < RECENT_SECONDS);
    let recent = recent.map(|age| format!("a client downloaded a snapshot {} ago", seconds(age)));
    let archives = storage::archives(members);
    if archives.iter().any(|it| it.weight != Weight::Good) {
        let why = recent.map(|recent| format!("However, {recent}."));
        return Finding::note(
            "Backups: an archive needs attention",
            why.unwrap_or_default(),
        );
    }
    let archive = (!archives.is_empty()).then(|| "the archive is up to date".to_owned());
    let working: Vec<_> = archive.into_iter().chain(recent).collect();
    if !working.is_empty() {
        return Finding::good(format!("Backups: {}", working.join(", and ")));
    }
    let [.., unknown] = split(members, SNAPSHOT_SENT);
    let unconfirmed = "Backups could not be confirmed";
    let finding = if !unknown.is_empty() {
        let why = format!("Snapshots are not reported by: {unknown}.");
        Finding::note(unconfirmed, why)
    } else if uptimes(members).filter(|it| *it >= RECENT_SECONDS).count() < members.len() {
        let why = "There is no archive. A member started in the last 25 hours, and does not remember earlier snapshots.";
        Finding::note(unconfirmed, why)
    } else {
        Finding::note(
            "Backups: no archive, and no snapshot in the last 25 hours",
            "If all members lose their disks, the newer data is lost.",
        )
    };
    finding.step("For production, set --archive, or schedule snapshots, for example with varve-backup.timer.")
}

fn compaction(members: &[Examined<'_>]) -> Finding {
    let voters = members.iter().filter(|it| !it.member.is_learner);
    let voters: Vec<_> = voters.copied().collect();
    let [on, off, unknown] = split(&voters, "varve_server_auto_compaction");
    if !on.is_empty() && !off.is_empty() {
        return Finding::note(
            format!("--auto-compaction-retention is set on {on}, but not on {off}"),
            "Only the leader compacts, so an election can stop the compactions.",
        )
        .step("Set it on every voting member, or on none if a client compacts.");
    }
    if off.is_empty() && unknown.is_empty() {
        return Finding::good("Compaction: automatic on every voting member");
    }
    // Every member applies every compaction, whichever client or leader requested it.
    let age = ages(members, "etcd_debugging_mvcc_db_compaction_last").reduce(f64::min);
    if let Some(age) = age.filter(|age| *age < RECENT_SECONDS) {
        return Finding::good(format!("Compaction: last run {} ago", seconds(age)));
    }
    let unconfirmed = "Compaction could not be confirmed";
    let finding = if !unknown.is_empty() {
        let why = format!(
            "No recent compaction is known, and the setting is not reported by: {unknown}."
        );
        Finding::note(unconfirmed, why)
    } else if uptimes(&voters).any(|it| it >= RECENT_SECONDS) {
        Finding::note(
            "Compaction: not automatic, and no client has compacted in the last 25 hours",
            "The history grows with every write, until the quota stops all writes.",
        )
    } else {
        let why = "It is not automatic, and no client has compacted since the members started.";
        Finding::note(unconfirmed, why)
    };
    finding.step("Unless a client compacts, as Kubernetes does, set --auto-compaction-retention on every member.")
}

fn rejoin(members: &[Examined<'_>]) -> Option<Finding> {
    let [on, off, unknown] = split(members, "varve_server_auto_rejoin");
    if on.is_empty() {
        return None;
    }
    let finding = if !off.is_empty() {
        Finding::note(
            format!("--auto-rejoin is set on {on}, but not on {off}"),
            "The members without it do not rejoin after losing their data, and can start a new cluster instead.",
        )
    } else if !unknown.is_empty() {
        let what = format!("--auto-rejoin is set on {on}, but could not be checked on {unknown}");
        Finding::note(what, "")
    } else {
        return Some(Finding::good("--auto-rejoin is set on every member"));
    };
    Some(finding.step("Set it on all members or on none."))
}
