//! Reads old states of the selected keys from an archive.
//!
//! The archive is replayed into a private temporary directory, and the selected keys are copied to an unlinked file.
//! The directory is removed before the first write to the cluster.
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use varve_archive::{Archive, Chain, Keys, Repository, Target, unix_ms};
use varve_mvcc::store::Store;
use varve_settings::time::PointInTime;
use varve_state::database::{Database, EngineOptions};
use varve_state::trial_restore;
use varve_vfs::RealFs;

use super::args::UndoArgs;
use super::state::{Extractor, Sources, State, warn};
use crate::ctl::failure::{Exit, Failure};

/// After a signal, the replay thread may still create files while the directory is being removed.
const REMOVAL_ATTEMPTS: usize = 100;

pub(super) async fn read(
    url: &str,
    args: &UndoArgs,
    extractor: Extractor,
) -> Result<Sources, Failure> {
    let target = match args.time()? {
        Some(PointInTime::At(time_ms)) => Target::Time(time_ms),
        Some(PointInTime::Ago(ago)) => {
            Target::Time(unix_ms().saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX)))
        }
        None => Target::Revision(args.rev.unwrap_or_default()),
    };
    let scratch = Scratch::create(args.flags.scratch().dir())?;
    let job = Job {
        url: url.to_owned(),
        key_file: args.archive_key_file.clone(),
        timeline: args.timeline.clone(),
        target,
        until: args.until_rev,
        extractor,
        dir: scratch.0.clone(),
    };
    Sources::read("the archive", move || job.run()).await
}

/// A directory that only this user can read, removed on drop.
struct Scratch(PathBuf);

impl Scratch {
    fn create(parent: &Path) -> Result<Self, Failure> {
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
    extractor: Extractor,
    dir: PathBuf,
}

impl Job {
    fn run(mut self) -> Result<Sources> {
        let keys = self.key_file.as_deref().map(Keys::load).transpose()?;
        let archive = Archive::read(Repository::for_reading(&self.url)?.with_keys(keys))?;
        let chain = archive.plan(self.target, self.timeline.as_deref())?;
        let history = chain.history();
        let cluster_id = format!("{:x}", self.extractor.cluster_id);
        self.extractor.is_foreign = history.cluster_id.as_ref() != Some(&cluster_id);
        if self.extractor.is_foreign && !self.extractor.allow_other_cluster {
            bail!(
                "its cluster ID is {}, but the endpoints belong to cluster {}; check the URL and --endpoints, \
                 or add --allow-other-cluster",
                history.cluster_id.as_deref().unwrap_or("not recorded"),
                cluster_id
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
        Ok(Sources {
            until,
            timeline: Some(history.name),
            is_foreign: self.extractor.is_foreign,
            ..Sources::new(self.extractor.keys, old, Some(revision))
        })
    }

    /// Returns the revision at the chain's target, and the selected keys at that revision.
    fn replay(&mut self, mut chain: Chain) -> Result<(i64, State)> {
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
        let revision = recovered.position.revision;
        Ok((
            revision,
            self.extractor.extract(&store, revision, dir.path())?,
        ))
    }
}
