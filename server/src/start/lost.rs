//! Finds an empty member's data in its archive, and restores it.
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{Access, access};
use varve_archive::{Archive, ArchiveError, Ownership, Repository, Target, Writer, format_time};
use varve_diagnosis::advice;
use varve_machine::StartError;
use varve_state::StartAdvice as _;
use varve_state::evidence::Files;
use varve_state::recover::{self, ArchiveChecks, ClusterId, NewCluster, Source};
use varve_state::{Identity, MemberPlace};
use varve_vfs::DynFs;

use crate::config::{Config, EngineKind};

/// The limits of the wait for another member's heartbeat.
const MIN_WAIT: Duration = Duration::from_secs(5);
const MAX_WAIT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What an archive has for a member.
#[derive(Debug)]
pub(super) struct Timelines {
    url: String,
    archive: Archive,
    ownership: Ownership,
    /// With discovery, the IDs are not known yet.
    identity: Option<Identity>,
}

impl Timelines {
    /// Call this only for a member with an archive.
    pub(super) fn read(config: &Config) -> Result<Self, StartError> {
        let url = config
            .archive
            .as_ref()
            .map_or_default(|archive| archive.url.clone());
        let (identity, member) = identify(config);
        let (archive, ownership) = inspect(config, &url, &member).map_err(|error| {
            refuse(&error, "Restart the member once the archive is readable; for a new archive, create its directory first.")
        })?;
        if matches!(ownership, Ownership::Unrelated) {
            // A bare mount point looks like a new archive, but usually belongs to root.
            if let Some(root) = url.strip_prefix("file://") {
                access(root, Access::WRITE_OK).map_err(|error| {
                    refuse(&format!("{root} is not writable: {error}"), "If it is a mount point, mount it. Otherwise, give it to the member's user.")
                })?;
            }
            tracing::info!(
                on_terminal = tracing::field::Empty,
                archive = url,
                "the archive has no data for this member; starting empty"
            );
        }
        Ok(Self {
            url,
            archive,
            ownership,
            identity,
        })
    }

    pub(super) fn are_unrelated(&self) -> bool {
        matches!(self.ownership, Ownership::Unrelated)
    }

    /// The one current timeline that this member wrote, and the member's IDs.
    pub(super) fn own(&self) -> Option<(&str, &Identity)> {
        match &self.ownership {
            Ownership::Own(history) => Some((history, self.identity.as_ref()?)),
            _ => None,
        }
    }

    /// The error of a member that must neither start empty nor restore by itself.
    pub(super) fn refusal(&self, config: &Config) -> StartError {
        let mut histories = self.archive.histories();
        histories.retain(|history| history.superseded_by.is_none());
        let described: Vec<_> = histories.iter().map(ToString::to_string).collect();
        let mut cause = format!(
            "the archive may hold this member's data ({})",
            described.join("; ")
        );
        if !config.automation.archive_restore {
            cause += ", and --disable-actions has archive_restore";
        }
        if histories.len() > 1 {
            cause += ". To choose one of them, add --timeline NAME to varve recover";
        }
        refuse_with_recovery(&cause)
    }

    /// Restores the member's own timeline into its empty directory.
    pub(super) fn restore(&self, config: &Config, files: &Files) -> Result<(), StartError> {
        let (Files { fs, dir, .. }, url) = (files, self.url.as_str());
        let (history, identity) = self.own().ok_or_else(|| self.refusal(config))?;
        let member_dir = dir.member();
        for path in [&dir.snap, &dir.wal, &dir.default_wal(), &member_dir] {
            let cause = match make_room(fs, path, &member_dir) {
                Ok(true) => continue,
                Ok(false) => format!(
                    "there is no WAL, but {} contains other files",
                    path.display()
                ),
                // It may be a mount point.
                Err(error) => format!("failed to remove {}: {error}", path.display()),
            };
            return Err(refuse_with_recovery(&cause));
        }

        tracing::info!(
            on_terminal = tracing::field::Empty,
            archive = url,
            timeline = history,
            "restoring the data directory from the archive"
        );
        // The start then moves the WAL to `--wal-dir`, which may be a mount point or have a read-only parent.
        let place = MemberPlace::new(dir.root.clone(), None);
        let new = NewCluster {
            engine: config.engine.unwrap_or(EngineKind::Btree),
            options: files.options.clone(),
            ..NewCluster::new(identity.clone(), ClusterId::Derived, SystemTime::now())
        };
        let checks = ArchiveChecks {
            only_if_alone: true,
            ..ArchiveChecks::default()
        };
        let chain = self.archive.plan(Target::Latest, Some(history));
        let chain = chain.map_err(|error| refuse_with_recovery(&error))?;
        let source = Source::archive(&self.archive, chain, checks);
        let built = recover::restore(fs, source, &place, &new, &mut |_| ());
        let built = built.map_err(|error| refuse_with_recovery(&error))?;
        let recovered = &built.data;
        for warning in &recovered.warnings {
            tracing::warn!("{warning}");
        }
        tracing::warn!(
            archive = url,
            timeline = history,
            revision = recovered.position.revision,
            raised_by = built.bump(),
            archived_until = format_time(recovered.time_ms),
            "restored the empty data directory from the archive; writes after the last archived revision are lost"
        );
        Ok(())
    }
}

/// The member's IDs, if they are known, and its name in an archive.
fn identify(config: &Config) -> (Option<Identity>, Writer) {
    let (name, token) = (&config.name, &config.initial_cluster_token);
    let identity = Identity::new(name, &config.initial_cluster, token).ok();
    let identity = identity.filter(|_| config.discovery.is_none());
    let id = identity.as_ref().map_or(0, Identity::member_id);
    (identity, Writer::new(0, id, name, token))
}

fn refuse_with_recovery(cause: &dyn std::fmt::Display) -> StartError {
    StartError::unrecovered(None, describe(cause), advice::RECOVER)
}

fn refuse(cause: &dyn std::fmt::Display, advice: &str) -> StartError {
    StartError::Other(format!("{}. {advice}", describe(cause)))
}

fn describe(cause: &dyn std::fmt::Display) -> String {
    format!(
        "the data directory is empty, and automatic restore from the archive failed: {cause}. To start a new, empty \
         cluster, use another --archive URL"
    )
}

/// Lists the archive, repeatedly if a heartbeat could show that a history belongs to other members.
fn inspect(
    config: &Config,
    url: &str,
    member: &Writer,
) -> Result<(Archive, Ownership), ArchiveError> {
    let repository = Repository::for_reading(url)?.with_keys(config.archive_keys()?);
    let first = Archive::read(repository.clone())?;
    let wait = match first.ownership(member, &first) {
        Ownership::Unclear { wait, .. } if !wait.is_zero() => wait.clamp(MIN_WAIT, MAX_WAIT),
        ownership => return Ok((first, ownership)),
    };
    tracing::info!(
        on_terminal = tracing::field::Empty,
        archive = url,
        "checking whether another member is still writing to the archive"
    );
    let began = Instant::now();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let archive = Archive::read(repository.clone())?;
        match archive.ownership(member, &first) {
            Ownership::Unclear { .. } if began.elapsed() < wait => {}
            ownership => return Ok((archive, ownership)),
        }
    }
}

/// Removes an empty directory if it is part of `member_dir`, which a restore replaces. Returns false if it has contents.
fn make_room(fs: &DynFs, path: &Path, member_dir: &Path) -> std::io::Result<bool> {
    if fs.exists(path)? {
        let names = fs.read_dir(path)?;
        if !path.starts_with(member_dir) {
            return Ok(names.iter().all(|name| name == "lost+found"));
        }
        if !names.is_empty() {
            return Ok(false);
        }
        fs.remove_dir_all(path)?;
    }
    Ok(true)
}
