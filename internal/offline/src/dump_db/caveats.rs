//! Finds out whether a member or an embedded database would know more than an offline read of its database shows.
use std::path::Path;

use anyhow::{Result, bail};
use varve_backend_btree::BtreeSalvage;
use varve_mvcc::schema;
use varve_state::directory::locate::Kind;
use varve_state::evidence::Objection;
use varve_state::layout::{MEMBER, QUARANTINE};
use varve_syntax::shell;

use super::embedded;
use super::file::DbFile;
use super::foreign::{is_foreign, known_buckets};
use super::readable::{self, plural};
use crate::console::Console;
use crate::wal_reader::{Unapplied, check_one_wal};

impl DbFile {
    /// Warns of each reason why the contents may be outdated or unverified.
    pub(crate) fn warn_of_caveats(
        &self,
        wal_dir: Option<&Path>,
        console: &mut Console<'_>,
    ) -> Result<()> {
        check_one_wal(&self.given, wal_dir)?;
        if self.has_lost_meta() {
            console.warn(&format_args!(
                "a meta page of {} is invalid, so the newest commit may not be shown",
                self.path.display()
            ))?;
        }
        self.warn_of_checksums(console)?;
        if let Some(doubt) = self.doubt() {
            console.warn(&doubt)?;
        }
        match self.unapplied_writes(wal_dir) {
            Some(warning) => console.warn(&warning),
            None => Ok(()),
        }
    }

    /// Why the member's other files show that this database may be wrong.
    pub(crate) fn doubt(&self) -> Option<String> {
        let reason = match self.given.objection() {
            Ok(objection) => objection?.to_string(),
            Err(error) => error.to_string(),
        };
        Some(format!(
            "{} may have wrong data: {reason}",
            self.path.display()
        ))
    }

    /// Warns if the database was written with page checksums that are now missing or corrupt.
    pub(crate) fn warn_of_checksums(&self, console: &mut Console<'_>) -> Result<()> {
        let before = self.fingerprint();
        if !self.is_lsm()
            && let Ok(tree) = BtreeSalvage::open_with_checksums(&self.fs(), &self.path)
            && let Err(error) = tree.has_checksums()
            && self.fingerprint() == before
        {
            console.warn(&format_args!("keys and values are not verified: {error}"))?;
        }
        if self.may_have_log_elsewhere() {
            console.warn(&format_args!(
                "{} has other hard links, and its newest commits may be in a log beside one of them",
                self.path.display()
            ))?;
        }
        Ok(())
    }

    fn may_have_log_elsewhere(&self) -> bool {
        !self.is_lsm()
            && !matches!(self.given.kind, Kind::Packed(_))
            && embedded::may_have_log_elsewhere(&self.path)
    }

    /// Fails for another program's intact bbolt file.
    pub(crate) fn check_is_etcds(&self) -> Result<()> {
        if !self.is_lsm()
            && let Ok(true) = self.consistent(|reading| is_foreign(&reading.snapshot))
            && self.consistent(|reading| Ok(reading.engine.check().is_sound()))?
        {
            bail!(
                "{} is a bbolt file without etcd's data; read it with list-bucket and iterate-bucket",
                self.path.display()
            );
        }
        Ok(())
    }

    /// Fails for another program's bbolt file in which etcd would mistake a bucket for its own.
    pub(crate) fn check_has_no_foreign_records(&self) -> Result<()> {
        match self.look(known_buckets) {
            Ok(1..) => self.check_is_etcds(),
            // The caller's own read reports an error.
            _ => Ok(()),
        }
    }

    pub(crate) fn check_is_not_outvoted(&self) -> Result<()> {
        if let Some(outvoted @ Objection::Outvoted) = self.given.objection()? {
            bail!(
                "refusing to use {}: {}",
                self.path.display(),
                outvoted.refusal()
            );
        }
        Ok(())
    }

    /// Fails if a quorum has outvoted the data, or if a copy of the tree would drop commits that an embedded database
    /// recovers when it opens.
    pub(crate) fn check_is_restorable(&self) -> Result<()> {
        self.check_is_not_outvoted()?;
        self.check_has_no_foreign_records()?;
        let quarantine = Path::new(MEMBER).join(QUARANTINE);
        let is_member = self.member_wal().is_some()
            || self.path.ancestors().any(|dir| dir.ends_with(&quarantine));
        let cause = match self.embedded_log() {
            Some(log) => format!("its newest commits may be in {}", log.display()),
            None if !is_member && self.may_have_log_elsewhere() => bail!(
                "failed to restore {}: it has other hard links, and its newest commits may be in a log beside one of \
                 them; restore that name, or copy the file to go without them",
                self.path.display()
            ),
            None if !is_member && self.has_checksum_file() && self.has_lost_meta() => {
                "a meta page is invalid".to_owned()
            }
            None => return Ok(()),
        };
        bail!(
            "failed to restore {}: {cause}; open and close it with `Db` to recover its newest commits, or use \
             `varveutl salvage` to go without them",
            self.path.display()
        )
    }

    /// A member acknowledges a write before its database commits it, so only the WAL has the newest writes.
    fn unapplied_writes(&self, wal_dir: Option<&Path>) -> Option<String> {
        let is_current = self.is_lsm() || self.path.extension().is_none();
        let dir = wal_dir.or_else(|| self.member_wal().filter(|_| is_current))?;
        let key = schema::META_CONSISTENT_INDEX.as_bytes();
        let applied = match self.look(|snapshot| snapshot.get(schema::META, key)) {
            Ok(index) => index
                .and_then(|index| index[..].try_into().ok())
                .map(u64::from_be_bytes),
            Err(_) => readable::consistent_index(self),
        };
        let applied = applied.unwrap_or(0);
        if Unapplied::is_empty(dir, applied).unwrap_or(false) {
            return None;
        }
        let cause = match Unapplied::read(dir, applied) {
            Err(error) => format!("{error:#}; check with `etcd-dump-db info --wal-dir DIR`"),
            Ok(wal) => match wal.requests.first() {
                _ if wal.compacted > applied => format!(
                    "it has applied Raft entry {applied}, but the WAL's latest snapshot is at {}",
                    wal.compacted
                ),
                Some(first) => format!(
                    "the WAL is {} ahead; list them with `etcd-dump-wal --skip-corrupt --start-index {first} --wal-dir {}`",
                    plural(wal.requests.len(), "request"),
                    shell::path(dir)
                ),
                None => format!("the WAL is incomplete: {}", wal.gap?),
            },
        };
        Some(format!(
            "{} may lack the newest writes: {cause}",
            self.path.display()
        ))
    }
}
