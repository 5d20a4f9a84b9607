//! Reads old states of the selected keys from an archive.
//!
//! The archive is replayed into a private temporary directory, and the selected keys are copied to an unlinked file.
//! The directory is removed before the first write to the cluster.
use std::fs::{File, Permissions};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use prost::Message as _;
use varve_archive::{Archive, Chain, Keys, Repository, Target, unix_ms};
use varve_client::Client;
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::undo::{Selection, Source};
use varve_mvcc::{RangeOptions, Store};
use varve_state::database::{Database, EngineOptions};
use varve_state::trial_restore;
use varve_vfs::RealFs;

use super::args::UndoArgs;
use super::lineage::{self, Lineage};
use crate::ctl::context::checked;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{tell, text};
use crate::flags::time::PointInTime;

const PAGE_KEYS: i64 = 64;
/// After a signal, the replay thread may still create files while the directory is being removed.
const REMOVAL_ATTEMPTS: usize = 100;

/// The states that were read.
pub(super) struct Restored {
    pub(super) old: Source,
    pub(super) until: Option<Source>,
    /// The revision of `old`.
    pub(super) revision: i64,
    pub(super) timeline: String,
    pub(super) is_foreign: bool,
}

pub(super) async fn read(
    url: &str,
    args: &UndoArgs,
    client: &Client,
    keys: &Selection,
) -> Result<Restored, Failure> {
    // Checks the connection and the read permission before a long download.
    let probe = RangeRequest {
        count_only: true,
        ..keys.range()
    };
    let header = checked(client, client.range(probe).await)?.header;
    let target = match args.time()? {
        Some(PointInTime::At(time_ms)) => Target::Time(time_ms),
        Some(PointInTime::Ago(ago)) => {
            Target::Time(unix_ms().saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX)))
        }
        None => Target::Revision(args.rev.unwrap_or_default()),
    };
    let scratch = Scratch::create(args.temp_dir.clone().unwrap_or_else(std::env::temp_dir))?;
    let job = Job {
        url: url.to_owned(),
        key_file: args.archive_key_file.clone(),
        timeline: args.timeline.clone(),
        target,
        until: args.until_rev,
        cluster_id: format!("{:x}", header.unwrap_or_default().cluster_id),
        allow_other_cluster: args.allow_other_cluster,
        client: client.clone(),
        is_foreign: false,
        keys: keys.clone(),
        dir: scratch.0.clone(),
    };
    let outcome = tokio::task::spawn_blocking(move || job.run()).await;
    let outcome = outcome.unwrap_or_else(|panic| Err(panic.into()));
    outcome.map_err(|error| {
        Failure::new(
            Exit::Error,
            format!("failed to read the archive: {error:#}"),
        )
    })
}

/// A directory that only this user can read, removed on drop.
struct Scratch(PathBuf);

impl Scratch {
    fn create(parent: PathBuf) -> Result<Self, Failure> {
        let dir = tempfile::Builder::new()
            .prefix("varve-undo-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent);
        dir.map(|dir| Self(dir.keep())).map_err(|error| {
            let text = format!("failed to create a temporary directory: {error}; use --temp-dir");
            Failure::new(Exit::Error, text)
        })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let remove = |_| std::fs::remove_dir_all(&self.0).is_ok() || !self.0.exists();
        if !(0..REMOVAL_ATTEMPTS).any(remove) {
            warn(&format!("failed to remove {}", self.0.display()));
        }
    }
}

/// The blocking part of [`read`].
struct Job {
    url: String,
    key_file: Option<PathBuf>,
    timeline: Option<String>,
    target: Target,
    until: Option<i64>,
    /// The live cluster's ID, formatted like the archive's.
    cluster_id: String,
    allow_other_cluster: bool,
    client: Client,
    /// Whether the archive is known to have another history than the cluster.
    is_foreign: bool,
    keys: Selection,
    dir: PathBuf,
}

impl Job {
    fn run(mut self) -> Result<Restored> {
        let keys = self.key_file.as_deref().map(Keys::load).transpose()?;
        let archive = Archive::read(Repository::for_reading(&self.url)?.with_keys(keys))?;
        let chain = archive.plan(self.target, self.timeline.as_deref())?;
        let history = chain.history();
        self.is_foreign = history.cluster_id.as_ref() != Some(&self.cluster_id);
        if self.is_foreign && !self.allow_other_cluster {
            bail!(
                "its cluster ID is {}, but the endpoints belong to cluster {}; check the URL and --endpoints, \
                 or add --allow-other-cluster",
                history.cluster_id.as_deref().unwrap_or("not recorded"),
                self.cluster_id
            );
        }
        if let Some(successor) = &history.superseded_by {
            warn(&format!(
                "history {} was superseded by {successor}",
                history.name
            ));
        }
        let (revision, old) = self.replay(chain)?;
        let until = match self.until {
            Some(until) => {
                ensure!(
                    until > revision,
                    "--until-rev {until} is not after the revision to restore, which is {revision}"
                );
                let chain = archive.plan(Target::Revision(until), Some(&history.name))?;
                Some(self.replay(chain)?.1)
            }
            None => None,
        };
        Ok(Restored {
            old,
            until,
            revision,
            timeline: history.name,
            is_foreign: self.is_foreign,
        })
    }

    fn check_lineage(&mut self, store: &Store, revision: i64) -> Result<()> {
        let check = lineage::check(&self.client, self.keys.range(), store, revision);
        match tokio::runtime::Handle::current().block_on(check)? {
            Lineage::Matches => {}
            Lineage::Unknown => warn(&format!(
                "the cluster has no readable value from revision {revision} left, so only its ID links it to the archive"
            )),
            Lineage::Differs(_) if self.allow_other_cluster => self.is_foreign = true,
            Lineage::Differs(how) => bail!(
                "it has the cluster's ID but another history: {how}; check the URL and --endpoints, \
                 or add --allow-other-cluster if the cluster was restored since"
            ),
        }
        Ok(())
    }

    /// Returns the revision at the chain's target, and the selected keys at that revision.
    fn replay(&mut self, mut chain: Chain) -> Result<(i64, Source)> {
        let dir = tempfile::tempdir_in(&self.dir)?;
        let recovered = trial_restore(&RealFs::shared(), &mut chain, dir.path(), &mut |_| {})?;
        for error in chain.skipped() {
            warn(&format!("{error}; used other objects instead"));
        }
        for warning in &recovered.warnings {
            warn(warning);
        }
        let database = Database::find(
            &RealFs::shared(),
            dir.path(),
            None,
            EngineOptions::for_quota(0),
        )?;
        let store = Store::open_engine(database.open()?)?;
        if !self.is_foreign {
            self.check_lineage(&store, recovered.position.revision)?;
        }
        let file =
            export(&store, dir.path(), &self.keys).context("failed to copy the restored keys")?;
        store.close()?;
        let mut file = BufReader::new(file);
        let pairs = std::iter::from_fn(move || read_pair(&mut file).transpose());
        Ok((recovered.position.revision, Source::pairs(pairs)))
    }
}

/// Writes the selected key-value pairs in key order, each after its length, to an unlinked file.
fn export(store: &Store, dir: &Path, keys: &Selection) -> Result<File> {
    let mut file = BufWriter::new(tempfile::tempfile_in(dir)?);
    let range = keys.range();
    let mut options = RangeOptions {
        key: range.key,
        end: range.range_end,
        limit: PAGE_KEYS,
        skip_count: true,
        ..RangeOptions::default()
    };
    loop {
        let page = store.read().range(&options)?;
        for pair in &page.kvs {
            file.write_all(&u32::try_from(pair.len())?.to_le_bytes())?;
            file.write_all(pair)?;
        }
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            break;
        };
        let last = KeyValue::decode(last.clone())?;
        options.key = [&last.key, &b"\0"[..]].concat().into();
    }
    let mut file = file.into_inner()?;
    file.rewind()?;
    Ok(file)
}

fn read_pair(file: &mut BufReader<File>) -> io::Result<Option<KeyValue>> {
    if file.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    let mut pair = vec![0; u32::from_le_bytes(length) as usize];
    file.read_exact(&mut pair)?;
    let pair = KeyValue::decode(Bytes::from(pair));
    pair.map(Some).map_err(io::Error::other)
}

fn warn(message: &str) {
    // There is nowhere to report a closed standard error.
    drop(tell(format_args!("Warning: {}", text::line(message))));
}
