//! Works out what a salvage lost, and what that means for the keys, leases and users that it kept.
use std::collections::BTreeMap;
use std::path::Path;

use prost::Message as _;
use varve_backend::Bucket;
use varve_machine::fingerprint::Fingerprint;
use varve_mvcc::schema;
use varve_state::evidence::{Depth, LogScan, Overlap};
use varve_state::read_only::ReadOnlyFs;
use varve_syntax::shell;

use super::input::Input;
use crate::dump_db::readable::{END, Loss, LossKind, Recovered, plural};
use crate::dump_db::{Latest, User};
use crate::wal_reader::Unapplied;

pub(super) const AUTH_ENABLED: &[u8] = b"authEnabled";
const AUTH_BUCKETS: [Bucket; 3] = [schema::AUTH, schema::AUTH_USERS, schema::AUTH_ROLES];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Complete,
    /// No loss was found, but one cannot be ruled out.
    Unverified,
    Incomplete,
}

#[derive(Debug)]
pub(super) struct Assessment<'a> {
    pub(super) recovered: Recovered,
    pub(super) keys: usize,
    /// Live keys that a lost write may have changed or deleted.
    pub(super) uncertain_keys: Vec<&'a [u8]>,
    /// Live keys that were read through a page with a wrong checksum.
    pub(super) suspect_keys: Vec<&'a [u8]>,
    /// Deleted keys that a lost write may have created again.
    pub(super) uncertain_deletions: Vec<&'a [u8]>,
    /// Keys whose lease is lost.
    pub(super) unleased_keys: Vec<&'a [u8]>,
    pub(super) auth_enabled: bool,
    /// Whether the WAL enables authentication after the database's last entry.
    wal_enables_auth: bool,
    /// Why completeness cannot be verified.
    pub(super) doubts: Vec<String>,
    /// What the operator has to do about the restored cluster.
    pub(super) warnings: Vec<String>,
}

impl<'a> Assessment<'a> {
    /// `leases` holds each key's lease ID.
    pub(super) fn new(
        input: &Input,
        recovered: Recovered,
        leases: &'a Latest<i64>,
        disable_auth: bool,
    ) -> Self {
        let was_enabled = recovered.record(schema::AUTH, AUTH_ENABLED);
        let mut this = Self {
            keys: leases.live().count(),
            uncertain_keys: Vec::new(),
            suspect_keys: Vec::new(),
            uncertain_deletions: Vec::new(),
            unleased_keys: Vec::new(),
            auth_enabled: was_enabled.is_some_and(|value| value[..] == [1]) && !disable_auth,
            wal_enables_auth: false,
            doubts: Vec::from_iter(input.db.doubt()),
            warnings: Vec::new(),
            recovered,
        };
        if !this.is_verified() {
            this.doubts.push(
                "no valid checksum covers the bbolt pages, so a changed byte in a key or value is \
                 undetectable; compare the snapshot with a backup or another member using `etcd-dump-db diff`"
                    .to_owned(),
            );
        }
        // A saved snapshot is complete by itself.
        if input.db.is_lsm() || !this.recovered.is_checksummed {
            this.check_wal(input);
        }
        this.check_keys(leases);
        this.check_leases(leases);
        this.check_auth(input, disable_auth);
        if this.count(schema::ALARM) > 0 {
            let warning = "the snapshot has active alarms; check them with `varvectl alarm list`";
            this.warnings.push(warning.to_owned());
        }
        this
    }

    pub(super) fn verdict(&self) -> Verdict {
        if self.has_loss(|kind| *kind != LossKind::File) {
            Verdict::Incomplete
        } else if self.doubts.is_empty() && self.recovered.losses.is_empty() {
            Verdict::Complete
        } else {
            Verdict::Unverified
        }
    }

    pub(super) fn count(&self, bucket: Bucket) -> usize {
        self.recovered.records.get(&bucket).map_or(0, BTreeMap::len)
    }

    /// Whether a changed byte would have been reported.
    fn is_verified(&self) -> bool {
        self.recovered.is_checksummed || self.recovered.has_page_checksums
    }

    fn has_loss(&self, matches: impl Fn(&LossKind) -> bool) -> bool {
        self.recovered.losses.iter().any(|loss| matches(&loss.kind))
    }

    /// Whether a loss may affect any record in any bucket.
    fn has_global_loss(&self) -> bool {
        self.has_loss(|kind| matches!(kind, LossKind::Checksum | LossKind::Entries { .. }))
    }

    /// The database is committed after writes are acknowledged, so only the WAL shows whether it has
    /// all of them. This also detects a database that lost its newest commits without a trace.
    fn check_wal(&mut self, input: &Input) {
        if let Some(log) = input.db.embedded_log() {
            let message = format!(
                "the newest commits may be in {}; list them with `etcd-dump-wal --skip-corrupt --wal-dir {}`",
                log.display(),
                shell::path(&log)
            );
            self.recovered.uncertain_before = END;
            let loss = Loss::new(LossKind::Bucket(schema::KEY), message);
            return self.recovered.losses.push(loss);
        }
        let Some(dir) = &input.wal_dir else {
            let doubt = "without a WAL, the newest writes may be missing; specify --wal-dir";
            return self.doubts.push(doubt.to_owned());
        };
        if is_foreign(input, dir) {
            return self.doubts.push(format!(
                "the WAL in {} does not belong to the database, so the newest writes may be missing; specify the \
                 right one with --wal-dir",
                dir.display()
            ));
        }
        let applied = self.recovered.consistent_index().unwrap_or(0);
        let wal = match Unapplied::read(dir, applied) {
            Ok(wal) => wal,
            Err(error) => {
                let doubt =
                    format!("the newest writes may be missing: {error:#}; specify --wal-dir");
                return self.doubts.push(doubt);
            }
        };
        self.wal_enables_auth = wal.enables_auth;
        // The consistent index itself may be lost or stale.
        let verb = if self.has_loss(|kind| *kind == LossKind::Bucket(schema::META)) {
            "may not have"
        } else {
            "has not"
        };
        let mut lose = |first, last, message| {
            let loss = Loss::new(LossKind::Entries { first, last }, message);
            self.recovered.losses.push(loss);
        };
        if wal.compacted > applied {
            let (first, last) = (applied + 1, wal.compacted);
            let message = format!(
                "the database {verb} applied Raft entries {first} to {last}, which precede the WAL's latest snapshot"
            );
            lose(first, last, message);
        }
        if let (Some(&first), Some(&last)) = (wal.requests.first(), wal.requests.last()) {
            let message = format!(
                "the database {verb} applied {} in WAL entries {first} to {last}; list them with \
                 `etcd-dump-wal --skip-corrupt --start-index {first} --wal-dir {}`",
                plural(wal.requests.len(), "request"),
                shell::path(dir)
            );
            lose(first, last, message);
        }
        if let Some(gap) = wal.gap {
            self.doubts
                .push(format!("the WAL may have lost unapplied writes: {gap}"));
        } else if wal.last < applied {
            self.doubts.push(format!(
                "the WAL ends at index {}, before the database's consistent index {applied}, so it may \
                 have lost unapplied writes",
                wal.last
            ));
        }
    }

    fn check_keys(&mut self, leases: &'a Latest<i64>) {
        let is_global = self.has_global_loss();
        for (key, revision, lease) in leases.all() {
            if lease.is_some() && self.recovered.is_suspect(revision) {
                self.suspect_keys.push(key);
            }
            if is_global || revision < self.recovered.uncertain_before {
                match lease {
                    Some(_) => self.uncertain_keys.push(key),
                    None => self.uncertain_deletions.push(key),
                }
            }
        }
    }

    /// A lost lease's TTL is unknown, so it is not recreated.
    fn check_leases(&mut self, leases: &'a Latest<i64>) {
        let mut lost = BTreeMap::<i64, usize>::new();
        for (key, &lease) in leases.live() {
            if lease != 0
                && self
                    .recovered
                    .record(schema::LEASE, &lease.to_be_bytes())
                    .is_none()
            {
                *lost.entry(lease).or_default() += 1;
                self.unleased_keys.push(key);
            }
        }
        for (lease, keys) in lost {
            let message = format!(
                "lease {lease:x} is missing, but is used by {}",
                plural(keys, "key")
            );
            self.recovered
                .losses
                .push(Loss::new(LossKind::Lease(lease), message));
        }
    }

    /// Whether authentication may have been enabled, although no recovered record says so.
    fn may_have_had_auth(&self, input: &Input, is_affected: bool) -> bool {
        if self.wal_enables_auth {
            return true;
        }
        let revision = self.recovered.record(schema::AUTH, b"authRevision");
        if self.count(schema::AUTH_USERS) > 0 {
            // Without a checksum, a flipped bit can clear the one-byte flag, or empty its bucket.
            let has_flag = self.recovered.record(schema::AUTH, AUTH_ENABLED).is_some();
            let may_be_flipped = !self.is_verified() && (has_flag || revision.is_none());
            return is_affected || self.has_global_loss() || may_be_flipped;
        }
        // Enabling it requires a root user, and adding any user raises the auth revision above 1.
        let revision = revision.and_then(|bytes| bytes[..].try_into().ok());
        let has_never_had_users = revision.is_some_and(|bytes| u64::from_be_bytes(bytes) <= 1);
        is_affected && !has_never_had_users && input.db.embedded_log().is_none()
    }

    fn check_auth(&mut self, input: &Input, disable_auth: bool) {
        let is_affected =
            self.has_loss(|kind| matches!(kind, LossKind::Bucket(b) if AUTH_BUCKETS.contains(b)));
        let has_users = self.count(schema::AUTH_USERS) > 0;
        if disable_auth {
            self.warnings
                .push("authentication is disabled in the snapshot (--disable-auth)".to_owned());
        } else if !self.auth_enabled && self.may_have_had_auth(input, is_affected) {
            self.auth_enabled = true;
            self.warnings.push(
                "authentication is enabled in the snapshot, because its setting may be lost or outdated; \
                 if the cluster did not use it, salvage again with --disable-auth"
                    .to_owned(),
            );
        }
        if is_affected || (has_users && self.has_global_loss()) {
            self.warnings.push(
                "users and roles may be missing, or have old passwords and revoked permissions; review them"
                    .to_owned(),
            );
        }
        let root = self.recovered.record(schema::AUTH_USERS, b"root");
        let root = root.and_then(|user| User::decode(user.clone()).ok());
        if self.auth_enabled
            && !root.is_some_and(|root| root.roles.iter().any(|role| role == "root"))
        {
            self.warnings.push(
                "authentication is enabled, but the root user or its root role is lost; to administer the \
                 restored cluster, salvage again with --disable-auth"
                    .to_owned(),
            );
        }
    }
}

/// Whether the database's fingerprint proves that it was applied from another log than the one in `wal_dir`.
fn is_foreign(input: &Input, wal_dir: &Path) -> bool {
    let Ok(Some(found)) = input.db.look(|snapshot| Ok(Fingerprint::of(snapshot))) else {
        return false;
    };
    LogScan::read(&ReadOnlyFs::real(), wal_dir, Depth::Fingerprints).is_ok_and(|scan| {
        let cluster_id = scan.metadata.as_ref().map_or(0, |wal| wal.cluster_id);
        scan.compare(found.position) == Overlap::Different
            || (cluster_id != 0 && ![0, cluster_id].contains(&found.cluster_id))
    })
}
