//! Decides how a member with an archive and an empty data directory starts.
//!
//! | Situation | Result |
//! |---|---|
//! | It joins an existing cluster | Starts, and gets its data from the leader |
//! | The archive is empty or provably not this member's | Starts empty |
//! | It is the only member, and the archive has one complete, current history of it | Restores that history |
//! | Anything else | Exits with instructions |
use std::time::{Duration, Instant};

use varve_archive::{Archive, ArchiveError, Ownership, Repository, Target, Writer, format_time};
use varve_state::StartError;
use varve_state::data_dir::DataDir;
use varve_state::data_dir::STAGED;
use varve_state::database::{Database, EngineOptions, consistent_index};
use varve_state::{Identity, MemberPlace, ReplayError, RestoreOptions, restore_archive};
use varve_vfs::DynFs;

use crate::config::{Config, EngineKind};

/// Clients may have seen revisions that were never archived. The bump keeps those from being reused.
const REVISION_BUMP: i64 = 1_000_000_000;
/// The limits of the wait for another member's heartbeat.
const MIN_WAIT: Duration = Duration::from_secs(5);
const MAX_WAIT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

const REJOIN: &str = "If this member's volume is not mounted, mount it. If the cluster is still running, remove this \
                      member, add it again (etcdctl member add), and start it with --initial-cluster-state=existing. If it \
                      has lost its quorum but has an intact member, start that one with --force-new-cluster.";

/// Restores the data directory if it is empty and the archive is this member's.
pub(super) fn restore_if_empty(
    config: &Config,
    fs: &DynFs,
    dir: &DataDir,
    engines: &EngineOptions,
) -> Result<(), StartError> {
    let Some(url) = config.archive.as_ref().map(|archive| &archive.url) else {
        return Ok(());
    };
    if !config.initial_cluster_is_new || varve_raftnode::has_wal(fs, &dir.wal)? {
        return Ok(());
    }
    // The database may be newer than the archive. Recovery reports the missing WAL.
    if applied_index(fs, dir, engines).is_ok_and(|index| index > 0) {
        return Ok(());
    }
    let refuse = |cause: &dyn std::fmt::Display, advice: &str| {
        StartError::Other(format!(
            "the data directory is empty, and automatic restore from the archive failed: {cause}. {advice} To start a \
             new, empty cluster instead, use another --archive URL"
        ))
    };
    // With discovery, the IDs are not known yet.
    let identity = Identity::new(
        &config.name,
        &config.initial_cluster,
        &config.initial_cluster_token,
    );
    let identity = identity.ok().filter(|_| config.discovery.is_none());
    let member_id = identity.as_ref().map_or(0, Identity::member_id);
    let member = Writer::new(0, member_id, &config.name, &config.initial_cluster_token);
    let (archive, ownership) = inspect(config, url, &member).map_err(|error| {
        refuse(&error, "Restart the member once the archive is readable; for a new archive, create its directory first.")
    })?;
    let (history, identity) = match (ownership, identity) {
        (Ownership::Unrelated, _) => {
            tracing::info!(
                archive = url,
                "the archive has no data for this member; starting empty"
            );
            return Ok(());
        }
        (Ownership::Own(history), Some(identity)) if config.initial_cluster.len() == 1 => {
            (history, identity)
        }
        _ => {
            let mut histories = archive.histories();
            histories.retain(|history| history.superseded_by.is_none());
            let described: Vec<_> = histories.iter().map(ToString::to_string).collect();
            let cause = format!(
                "the archive may hold this member's data ({})",
                described.join("; ")
            );
            let (choice, name) = match &histories[..] {
                [only] => ("", only.name.as_str()),
                _ => ("choose one of these timelines as NAME and ", "NAME"),
            };
            let command = command(config, url, &["--timeline", name]);
            return Err(refuse(
                &cause,
                &format!("{REJOIN} Otherwise, {choice}run: {command}."),
            ));
        }
    };
    for path in [&dir.snap, &dir.wal, &dir.root.join("member")] {
        let cause = match remove_if_empty(fs, path) {
            Ok(true) => continue,
            Ok(false) => format!(
                "there is no WAL, but {} contains other files",
                path.display()
            ),
            // It may be a mount point.
            Err(error) => format!("failed to remove {}: {error}", path.display()),
        };
        let advice = format!(
            "If a volume is not mounted, mount it. Otherwise, move any files away and restart, or restore into other \
             directories and move the result here: {}.",
            command(config, url, &["--timeline", &history])
        );
        return Err(refuse(&cause, &advice));
    }

    tracing::info!(
        archive = url,
        timeline = history,
        "restoring the data directory from the archive"
    );
    let place = MemberPlace::new(dir.root.clone(), config.wal_dir.as_deref());
    let mut options = RestoreOptions::default();
    options.revision_bump = Some(REVISION_BUMP);
    options.only_if_alone = true;
    let mut reached_index = 0;
    let recovered = archive
        .plan(Target::Latest, Some(&history))
        .map_err(ReplayError::from)
        .and_then(|mut chain| {
            let result = restore_archive(fs, &mut chain, &place, &identity, options, &mut |_| ());
            reached_index = chain.position().index;
            result
        })
        .map_err(|error| {
            refuse(
                &error,
                &advice(config, url, &history, reached_index, &error),
            )
        })?;
    if let Some(engine) = config.engine.filter(|engine| *engine != EngineKind::Btree) {
        let database = Database::find(fs, &dir.snap, None, engines.clone())?;
        database.convert(engine, &mut |_| ())?;
    }
    for warning in &recovered.warnings {
        tracing::warn!("{warning}");
    }
    tracing::warn!(
        archive = url,
        timeline = history,
        revision = recovered.position.revision,
        raised_by = REVISION_BUMP,
        archived_until = format_time(recovered.time_ms),
        "restored the empty data directory from the archive; writes after the last archived revision are lost"
    );
    Ok(())
}

fn applied_index(fs: &DynFs, dir: &DataDir, engines: &EngineOptions) -> Result<u64, StartError> {
    let engine = Database::find(fs, &dir.snap, None, engines.clone())?.inspect()?;
    engine.map_or(Ok(0), |engine| consistent_index(&*engine))
}

/// Keeps a member from starting empty in the target directory of a running or interrupted restore.
pub(super) fn reject_unfinished_restore(fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
    let staged = dir.root.join(STAGED);
    // An unusable data directory is reported when it is opened.
    if fs.exists(&staged).unwrap_or(false) && !varve_raftnode::has_wal(fs, &dir.wal)? {
        return Err(StartError::Other(format!(
            "a restore into this data directory has not finished: run it again, or delete {} to start empty",
            staged.display()
        )));
    }
    Ok(())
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

/// Returns false if the directory has contents.
fn remove_if_empty(fs: &DynFs, path: &std::path::Path) -> std::io::Result<bool> {
    if fs.exists(path)? {
        if !fs.read_dir(path)?.is_empty() {
            return Ok(false);
        }
        fs.remove_dir_all(path)?;
    }
    Ok(true)
}

/// Recommends `index` as the target, because a revision would omit later changes to users, leases and v2 keys.
fn advice(config: &Config, url: &str, history: &str, index: u64, error: &ReplayError) -> String {
    let introduction = match error {
        ReplayError::NotAlone { .. } => format!("{REJOIN} Otherwise"),
        ReplayError::NotReached { .. } => "To restore to that point".to_owned(),
        _ => return "Fix the cause and restart the member; varveutl archive list shows the recovery points.".to_owned(),
    };
    let target = ["--timeline", history, "--to-index", &index.to_string()];
    format!("{introduction}, run: {}.", command(config, url, &target))
}

/// The shell command that restores this member.
fn command(config: &Config, url: &str, target: &[&str]) -> String {
    let peer_urls: Vec<_> = config
        .initial_advertise_peer_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    let path = |path: &std::path::PathBuf| path.display().to_string();
    let flags = [
        (
            "--archive-key-file",
            config.archive_key_file.as_ref().map(path),
        ),
        ("--data-dir", Some(path(&config.data_dir))),
        ("--wal-dir", config.wal_dir.as_ref().map(path)),
        ("--name", Some(config.name.clone())),
        (
            "--initial-cluster",
            Some(config.initial_cluster.to_string()),
        ),
        (
            "--initial-cluster-token",
            Some(config.initial_cluster_token.clone()),
        ),
        ("--initial-advertise-peer-urls", Some(peer_urls.join(","))),
        ("--bump-revision", Some(REVISION_BUMP.to_string())),
    ];
    let mut words = [&["varveutl", "restore", "--from", url], target].concat();
    words.extend(
        flags
            .iter()
            .filter_map(|(flag, value)| Some([flag, value.as_deref()?]))
            .flatten(),
    );
    words.push("--mark-compacted");
    shlex::Quoter::new()
        .allow_nul(true)
        .join(words)
        .unwrap_or_default()
}
