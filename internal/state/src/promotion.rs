//! Creates a new single-member cluster from a stopped member's data directory, which it only reads.
//!
//! The result is staged and appears with one rename, so a crash leaves a complete member or none. Its WAL is always in
//! `member/wal`; a server with `--wal-dir` moves it at the first start.
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use varve_machine::StartError;
use varve_machine::apply::v2_store::has_user_data;
use varve_proto::walpb;
use varve_raftnode::membership::{Member, to_json};
use varve_syntax::Url;
use varve_vfs::{DynFs, durable};
use varve_wal::Wal;
use varve_wal::outline::Outline;

use self::report::{Promoted, Recency};
use self::source::Source;
use crate::evidence::Objection;
use crate::initial_cluster::InitialCluster;
use crate::layout::{DataDir, PROMOTION_RECEIPT, STAGED, unusable};
use crate::new_cluster::{Changes, Identity, InitialState, MemberPlace, create_with};

pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod source;

/// The options of [`Standby::promote`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PromoteOptions {
    /// The new member's name. The default is the standby's.
    pub name: Option<String>,
    /// The new member's peer URLs, separated by commas. The default is the standby's.
    pub peer_urls: Option<String>,
    /// Added to the revision, which is then marked as compacted. It must be positive.
    pub revision_bump: i64,
    /// Leaves out the entries at the end of the WAL that are not known to be committed.
    pub committed_only: bool,
}

impl Default for PromoteOptions {
    fn default() -> Self {
        Self {
            name: None,
            peer_urls: None,
            revision_bump: 1_000_000_000,
            committed_only: false,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Receipt {
    options: PromoteOptions,
    promoted: Promoted,
}

impl Receipt {
    fn read(fs: &DynFs, data_dir: &Path) -> Result<Option<Self>, StartError> {
        let path = Promoted::receipt_path(data_dir);
        if !fs.exists(&path).map_err(unusable(&path))? {
            return Ok(None);
        }
        Ok(serde_json::from_slice(&fs.read(&path).map_err(unusable(&path))?).ok())
    }
}

impl Promoted {
    /// The file that records a promotion into `data_dir`.
    pub fn receipt_path(data_dir: &Path) -> PathBuf {
        DataDir::new(data_dir, None).promotion_receipt()
    }

    /// The promotion that created `data_dir`, if any.
    pub fn of(fs: &DynFs, data_dir: &Path) -> Result<Option<Self>, StartError> {
        Ok(Receipt::read(fs, data_dir)?.map(|receipt| receipt.promoted))
    }
}

/// A new WAL has only the entry that adds the member.
fn has_run(fs: &DynFs, data_dir: &Path) -> bool {
    let dir = DataDir::new(data_dir, None);
    // This check stops early, whereas the next one loads every entry.
    let beginning = Outline::scan(fs, &dir.wal, |outline, _| outline.last_index() > 1);
    beginning.is_ok_and(|outline| outline.last_index() > 1)
        || !Wal::open_read_only(fs, &dir.wal, &walpb::Snapshot::default())
            .is_ok_and(|wal| wal.read_all().is_ok_and(|log| log.entries.len() <= 1))
}

/// The data directory of a stopped learner or voter. Its database stays locked until this is dropped.
#[derive(Debug)]
pub struct Standby {
    source: Source,
}

impl Standby {
    /// Reads the WAL and locks the database, waiting up to `lock_wait` for a member that is stopping.
    ///
    /// # Errors
    /// The member is running, or its files are incomplete, corrupt, being repaired or outvoted.
    pub fn open(
        fs: &DynFs,
        data_dir: &Path,
        wal_dir: Option<&Path>,
        lock_wait: Duration,
    ) -> Result<Self, StartError> {
        let dir = DataDir::new(data_dir, wal_dir);
        let source = Source::open(fs, &dir, lock_wait)?;
        match Objection::find(fs, &dir)? {
            Some(objection) => Err(StartError::Other(objection.refusal())),
            None => Ok(Self { source }),
        }
    }

    /// The approximate number of bytes that a promotion copies.
    pub fn size_bytes(&self) -> u64 {
        self.source.engine.sizes().in_use_bytes
    }

    /// Verifies every row and replays the WAL in memory. Writes nothing.
    ///
    /// # Errors
    /// The data is corrupt, or a promotion would reject the options.
    pub fn inspect(&self, options: &PromoteOptions) -> Result<Recency, StartError> {
        let replayed = self.source.dry_run(options.committed_only)?;
        Ok(plan(options, &replayed.member, replayed.recency, 0)?
            .1
            .source)
    }

    /// Creates the new cluster's data directory. If the same promotion has already created it, returns that result.
    ///
    /// The cluster and member IDs derive from `nonce`, which must be random, so that neither the primary nor another
    /// promotion has them. `progress` receives the number of bytes copied so far.
    ///
    /// # Errors
    /// `data_dir` holds something else, the data is corrupt, or a write failed. No member is left behind.
    pub fn promote(
        &self,
        data_dir: &Path,
        options: &PromoteOptions,
        nonce: u64,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Promoted, StartError> {
        if let Some(promoted) = self.earlier_result(data_dir, options)? {
            return Ok(promoted);
        }
        let (source, fs) = (&self.source, &self.source.database.fs);
        let place = MemberPlace::new(data_dir.to_owned(), None);
        let changes = Changes {
            revision_bump: Some(options.revision_bump),
            ..Changes::default()
        };
        create_with(fs, &place, changes, |member_dir, _| {
            let (database, replayed) =
                source.copy_to(member_dir, options.committed_only, progress)?;
            let (identity, promoted) = plan(options, &replayed.member, replayed.recency, nonce)?;
            let initial = InitialState {
                identity,
                database: Some(database),
                cluster_id: promoted.cluster_id,
                revision: promoted.source.revision,
                v2: Some(replayed.v2).filter(has_user_data),
            };
            let (path, options) = (member_dir.join(PROMOTION_RECEIPT), options.clone());
            let receipt = Receipt { options, promoted };
            durable::write_file(&**fs, &path, to_json(&receipt).as_bytes(), 0o600)
                .map_err(unusable(&path))?;
            Ok((initial, receipt.promoted))
        })
    }

    /// Returns `None` if `data_dir` is unused, and fails if it holds anything but the result of this promotion.
    fn earlier_result(
        &self,
        data_dir: &Path,
        options: &PromoteOptions,
    ) -> Result<Option<Promoted>, StartError> {
        let fs = &self.source.database.fs;
        if !fs.exists(data_dir).map_err(unusable(data_dir))? {
            return Ok(None);
        }
        let names = fs.read_dir(data_dir).map_err(unusable(data_dir))?;
        if names
            .iter()
            .all(|name| name == STAGED || name == "lost+found")
        {
            return Ok(None);
        }
        if let Some(receipt) = Receipt::read(fs, data_dir)?
            && receipt.options == *options
            && receipt.promoted.source == self.inspect(options)?
        {
            if has_run(fs, data_dir) {
                return Err(StartError::Other(format!(
                    "{} was created by the same promotion, but its WAL has changed or moved since; keep using that member, or choose another directory",
                    data_dir.display()
                )));
            }
            // The earlier attempt may have ended before its rename was durable.
            fs.sync_dir(data_dir).map_err(unusable(data_dir))?;
            return Ok(Some(Promoted {
                already_existed: true,
                ..receipt.promoted
            }));
        }
        Err(StartError::Other(format!(
            "{} is not empty, and is not the result of the same promotion; choose another directory",
            data_dir.display()
        )))
    }
}

/// Validates the options, and derives the new member from the old one.
fn plan(
    options: &PromoteOptions,
    old: &Member,
    source: Recency,
    nonce: u64,
) -> Result<(Identity, Promoted), StartError> {
    let bump = options.revision_bump;
    // The new cluster needs room for its own revisions.
    let revision = source.revision.saturating_add(bump);
    if bump < 1 || revision > i64::MAX / 2 {
        return Err(StartError::Other(format!(
            "invalid revision bump {bump}: it must be positive, and the result must be below 2^62"
        )));
    }
    let name = options.name.as_ref().unwrap_or(&old.name).clone();
    let urls = options
        .peer_urls
        .clone()
        .unwrap_or_else(|| old.peer_urls.join(","));
    if name.is_empty() || urls.is_empty() {
        return Err(StartError::Other(
            "the member has no name or no peer URL: it never served, or was removed and lacks all later writes; to \
             promote it anyway, pass --name and --initial-advertise-peer-urls"
                .to_owned(),
        ));
    }
    let urls = Url::parse_list(&urls)
        .map_err(|error| StartError::Other(format!("invalid peer URLs: {error}")))?;
    let token = format!("promoted-{:x}-{nonce:x}", source.cluster_id);
    let cluster = InitialCluster::single(&name, &urls);
    let identity = cluster
        .verify_join(&name)
        .and_then(|()| Identity::new(&name, &cluster, &token))
        .map_err(StartError::Other)?;
    let promoted = Promoted {
        cluster_id: identity.cluster_id(),
        member_id: identity.member_id(),
        peer_urls: urls.iter().map(Url::to_string).collect(),
        name,
        revision,
        source,
        already_existed: false,
    };
    Ok((identity, promoted))
}
