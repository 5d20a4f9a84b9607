//! Decides whether a database is a good backup. A restore and every checking command use this one verdict.
//!
//! It covers the pages and trees, both meta pages, the rows that a member decodes at startup and a snapshot's digest.
//! Only that digest or the page checksums in `db.sums` reveal a flipped bit inside a value.
use anyhow::{Result, bail};
use varve_backend::Engine as _;
use varve_backend::Snapshot;
use varve_mvcc::schema;
use varve_state::layout;

use super::Digest;
use super::file::{DbFile, Reading};
use super::foreign::is_foreign;
use crate::console::Console;

mod rows;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Severity {
    /// A restore rejects the database.
    Fatal,
    /// Varve does not start, but etcd may. A restore rejects the database, unless `--skip-hash-check` is given.
    Overridable,
    /// A restore succeeds with a warning.
    Suspect,
    /// Redundant data is corrupt. [`DbFile::warn_of_caveats`] gives the warning.
    Redundant,
}

type Fault = (Severity, String);

/// What was checked.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) buckets: u64,
    pub(super) keys: u64,
    /// The obsolete entries of an LSM store. The remaining fields describe a B+tree.
    pub(super) dead_keys: u64,
    pub(super) txid: u64,
    pub(super) page_bytes: u64,
    pub(super) used_pages: u64,
    pub(super) free_pages: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(super) counts: Counts,
    /// Whether the digest matches; `None` if there is none.
    pub(super) digest_matches: Option<bool>,
    faults: Vec<Fault>,
    /// Whether it is another program's bbolt file.
    is_foreign: bool,
    /// Reasons why an intact file may not be the backup that the user expects.
    warnings: Vec<String>,
}

impl Verdict {
    /// Reads the whole database.
    ///
    /// # Errors
    /// An I/O error, or a failure to copy a running member's file. Corruption is part of the verdict.
    pub(crate) fn of(file: &DbFile) -> Result<Self> {
        Self::new(file, &file.digest()?)
    }

    /// Like [`of`](Self::of), for a caller that has verified the digest or was told to skip it.
    pub(crate) fn without_digest(file: &DbFile) -> Result<Self> {
        let mut verdict = Self::new(file, &Digest::Absent)?;
        verdict.warnings.clear();
        Ok(verdict)
    }

    fn new(file: &DbFile, digest: &Digest) -> Result<Self> {
        let checked = if file.is_lsm() {
            Self::of_store(file)
        } else {
            file.consistent(|reading| Self::of_tree(file, reading))
        };
        let mut verdict = match checked {
            Ok(verdict) => verdict,
            Err(error) => match error.downcast_ref::<varve_backend::Error>() {
                Some(flaw) if flaw.is_corruption() => {
                    let mut verdict = Self::default();
                    verdict.add(Severity::Fatal, [flaw]);
                    verdict
                }
                _ => return Err(error),
            },
        };
        verdict.add_digest(file, digest);
        Ok(verdict)
    }

    fn of_tree(file: &DbFile, reading: &Reading<'_>) -> varve_backend::Result<Self> {
        let report = reading.engine.check();
        let counts = Counts {
            buckets: report.buckets,
            keys: report.keys,
            dead_keys: 0,
            txid: reading.snapshot.txid(),
            page_bytes: reading.engine.page_size(),
            used_pages: report.used_pages,
            free_pages: report.free_pages,
        };
        let mut verdict = Self {
            counts,
            ..Self::default()
        };
        verdict.add(Severity::Fatal, &report.errors);
        verdict.add(Severity::Redundant, meta_faults(file, reading));
        // A copy of the database without its checksum file is not corrupt.
        if file.has_checksum_file() {
            verdict.add(Severity::Redundant, reading.engine.checksum_file_error());
        }
        // In a corrupt tree, the rows would only repeat what is known. Another program's records follow its own rules.
        verdict.is_foreign = report.is_sound() && is_foreign(&reading.snapshot)?;
        if verdict.is_foreign {
            verdict.add_no_data(file);
        } else if report.is_sound() {
            verdict.faults.extend(rows::in_tree(&file.path, reading)?);
            verdict.add_schema(file, &reading.snapshot)?;
        }
        Ok(verdict)
    }

    fn of_store(file: &DbFile) -> Result<Self> {
        let Some(engine) = file.lsm()? else {
            bail!("{} is not an LSM database", file.path.display());
        };
        let report = engine.check();
        let counts = Counts {
            buckets: report.buckets,
            keys: report.pairs,
            dead_keys: report.dead_pairs,
            ..Counts::default()
        };
        let mut verdict = Self {
            counts,
            ..Self::default()
        };
        verdict.add(Severity::Fatal, &report.errors);
        if report.errors.is_empty() {
            let snapshot = engine.snapshot()?;
            verdict.faults.extend(rows::in_any(&file.path, &*snapshot)?);
            verdict.add_schema(file, &*snapshot)?;
        }
        Ok(verdict)
    }

    fn add(&mut self, severity: Severity, faults: impl IntoIterator<Item = impl ToString>) {
        let faults = faults.into_iter();
        self.faults
            .extend(faults.map(|fault| (severity, fault.to_string())));
    }

    /// Checks the buckets other than `key`.
    fn add_schema(&mut self, file: &DbFile, snapshot: &dyn Snapshot) -> varve_backend::Result<()> {
        self.faults.extend(rows::in_records(&file.path, snapshot)?);
        if !snapshot.has_bucket(schema::KEY)? && !snapshot.has_bucket(schema::META)? {
            self.add_no_data(file);
        }
        Ok(())
    }

    fn add_no_data(&mut self, file: &DbFile) {
        let path = file.path.display();
        self.warnings.push(format!(
            "{path} has no etcd data; a restore would create an empty cluster"
        ));
    }

    fn add_digest(&mut self, file: &DbFile, digest: &Digest) {
        self.digest_matches = digest.matches();
        let path = file.path.display();
        let name = file.path.file_name().unwrap_or_default().to_string_lossy();
        // A member that was started on a copied snapshot leaves the digest in place. Its database is restored with
        // `--skip-hash-check`.
        let is_in_member = name == layout::DB && file.member_wal().is_some();
        match digest {
            Digest::Mismatch { stored, found } => {
                let severity = if is_in_member {
                    Severity::Suspect
                } else {
                    Severity::Fatal
                };
                let fault =
                    format!("{path}: SHA-256 checksum mismatch: expected {stored}, got {found}");
                self.add(severity, [fault]);
            }
            Digest::Incomplete { file_bytes } if !is_in_member => {
                let fault = format!(
                    "{path}: neither a database nor a snapshot has {file_bytes} bytes; the file was truncated or extended"
                );
                self.add(Severity::Fatal, [fault]);
            }
            Digest::Absent => {
                let has_members_name =
                    name == layout::DB || name.ends_with(layout::RECEIVED_DB_SUFFIX);
                if !has_members_name
                    && !self.is_foreign
                    && !file.is_lsm()
                    && !file.has_checksum_file()
                    && self.error().is_none()
                {
                    self.warnings.push(format!(
                        "{path} has no SHA-256 digest, so its values are not verified; it is a copy of a member's \
                         database or a truncated snapshot, and a restore requires --skip-hash-check"
                    ));
                }
            }
            Digest::Good | Digest::Incomplete { .. } => {}
        }
    }

    fn with_severity(&self, severity: Severity) -> impl Iterator<Item = &str> {
        let faults = self.faults.iter().filter(move |fault| fault.0 == severity);
        faults.map(|fault| fault.1.as_str())
    }

    /// Every fault, including those that a restore tolerates.
    pub(super) fn faults(&self) -> Vec<&str> {
        self.faults.iter().map(|fault| fault.1.as_str()).collect()
    }

    fn errors(&self) -> impl Iterator<Item = &str> {
        let fatal = self.with_severity(Severity::Fatal);
        fatal.chain(self.with_severity(Severity::Overridable))
    }

    /// The first fault that prevents a restore.
    pub(crate) fn error(&self) -> Option<&str> {
        self.errors().next()
    }

    /// Turns the faults that etcd may tolerate into warnings, as `--skip-hash-check` does.
    pub(crate) fn apply_override(&mut self) {
        for (severity, fault) in &mut self.faults {
            if *severity == Severity::Overridable {
                *severity = Severity::Suspect;
                fault.push_str(
                    "; etcd may start with it, but Varve does not. To drop it, restore the output of `varveutl salvage`",
                );
            }
        }
    }

    /// Warns if the file is intact, but may not be a backup.
    pub(crate) fn warn_of_origin(&self, console: &mut Console<'_>) -> Result<()> {
        self.warnings.iter().try_for_each(|it| console.warn(it))
    }

    /// Warns of the faults that a restore tolerates.
    pub(crate) fn warn_of_faults(&self, console: &mut Console<'_>) -> Result<()> {
        self.with_severity(Severity::Suspect)
            .try_for_each(|it| console.warn(&it))
    }

    /// Fails if a restore would, with etcdutl's message, and warns of the other faults.
    pub(crate) fn require_restorable(&self, console: &mut Console<'_>) -> Result<()> {
        self.warn_of_faults(console)?;
        let errors: Vec<_> = self.errors().collect();
        if !errors.is_empty() {
            let (found, list) = (errors.len(), errors.join("\n"));
            bail!("snapshot file integrity check failed. {found} errors found.\n{list}");
        }
        Ok(())
    }
}

impl DbFile {
    /// Fails if a restore would. A hash reads only part of a file.
    pub(crate) fn check(&self, console: &mut Console<'_>) -> Result<()> {
        Verdict::of(self)?.require_restorable(console)
    }
}

/// A member alternates between its meta pages, so an invalid one may be the result of a crash.
fn meta_faults(file: &DbFile, reading: &Reading<'_>) -> Vec<String> {
    let metas = (0..).zip(reading.metas());
    let faults = metas.filter_map(|(page, meta): (u64, _)| {
        let fault = meta.err()?;
        Some(format!(
            "{}: {} of meta page {page} at offset {}: expected {}, found {}",
            file.path.display(),
            fault.what,
            page * reading.engine.page_size() + fault.offset,
            fault.expected,
            fault.found,
        ))
    });
    faults.collect()
}
