//! Reports on a dry run of startup in the data directory.
use std::fmt::Debug;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use varve_machine::StartError;
use varve_state::database::{Database, EngineOptions};
use varve_state::evidence::Objection;
use varve_state::layout::DataDir;
use varve_vfs::RealFs;

use super::releases;
use super::report::Report;
use crate::config::{Config, EngineKind};
use crate::start::dry_run::{self, DryRun};

/// A running member may be halfway through a write or purge, so a failure must repeat to count.
const RETRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(150);

pub(super) fn check(config: &mut Config, offline: bool, report: &mut Report) -> Option<DryRun> {
    let configured = config.clone();
    let (found, failure) = match inspect(config, report) {
        Ok(found) => (Some(found), None),
        Err(error) if error.is_database_damage() || error.is_log_damage() => (None, Some(error)),
        Err(error) => {
            report.error(with_advice(config, &error));
            return None;
        }
    };
    let cause = failure.as_ref().map(ToString::to_string);
    match (dry_run::recovery(&configured, failure, offline), cause) {
        (Err(error), _) => report.error(with_advice(config, &error)),
        (Ok(Some(plan)), Some(cause)) => report.error(format!("{cause}; a start would {plan}")),
        (Ok(Some(plan)), None) => report.warning(format!("a start would {plan}")),
        (Ok(None), Some(cause)) => report.error(cause),
        (Ok(None), None) => {}
    }
    if let Some(required) = &config.required_auth
        && found.as_ref().is_some_and(|it| !it.is_auth_enabled)
    {
        report.error(required.to_string());
    }
    // Only a replay of the WAL would show whether v2 authentication is enabled.
    if let Some(required) = config.required_auth.as_ref().filter(|_| config.enable_v2) {
        report.warning(format!(
            "because of {}, v2 clients need root's password or, if v2 authentication is enabled, a role's permission other than \
             the guest's default /*; check that they have it, or remove the setting",
            required.setting()
        ));
    }
    found
}

/// The engine of the existing database, even if that is corrupt or the member could not start.
pub(super) fn stored_engine(config: &Config) -> Option<EngineKind> {
    // `check` reports why the directory cannot be read.
    find_engine(&DataDir::new(&config.data_dir, None)).ok()?
}

/// Returns `None` if there is no database.
fn find_engine(dir: &DataDir) -> Result<Option<EngineKind>, StartError> {
    let database = Database::find(&RealFs::shared(), &dir.snap, None, EngineOptions::default())?;
    Ok(database.path().exists().then_some(database.kind))
}

pub(super) fn with_advice(config: &Config, error: &StartError) -> String {
    match config.advise(error) {
        Some(advice) => format!("{error}; {advice}"),
        None => error.to_string(),
    }
}

fn inspect(config: &mut Config, report: &mut Report) -> Result<DryRun, StartError> {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    if !varve_raftnode::has_wal(&RealFs::shared(), &dir.wal)? {
        return Err(StartError::LogLost(format!(
            "no WAL found in {}, so there is no member to replace; check --data-dir, --wal-dir, --name and the working directory",
            dir.wal.display()
        )));
    }
    // Startup would create one, which a dry run cannot do.
    if find_engine(&dir)?.is_none() {
        return Err(StartError::Other(format!(
            "{} has no database, so a start would have to rebuild it from the WAL, a snapshot or a peer; if a volume is \
             not mounted, mount it",
            dir.snap.display()
        )));
    }
    let found = run_with_retries(config, &dir, report)?;
    report.ok(format!(
        "member {:x} of cluster {:x} would start as etcd {} ({})",
        found.cluster.local_id, found.cluster.cluster_id, config.compat, found.summary
    ));
    if let Some(version) = found.cluster.version() {
        releases::check_directory(version, report);
    }
    // Only a warning, because etcd lets a member restart under a new name.
    if let Some(stored) = found.cluster.member(found.cluster.local_id)
        && !stored.name.is_empty()
        && stored.name != config.name
    {
        report.warning(format!(
            "the data directory belongs to member {:?}, but --name is {:?}; check --data-dir",
            stored.name, config.name
        ));
    }
    // Only a warning, because the cluster needs this member's vote during an upgrade.
    if let Some(outvoted @ Objection::Outvoted) = Objection::find(&RealFs::shared(), &dir)? {
        report.warning(if config.force_new_cluster {
            format!(
                "{outvoted}; --force-new-cluster overrides that, and would serve this member's data"
            )
        } else {
            format!("{outvoted}, so it would vote but serve no clients; see 'varveutl repair'")
        });
    }
    if found.has_alarm {
        report.warning("the cluster has an active alarm; see 'varvectl alarm list'");
    }
    if found.check_pages()? {
        report.ok("the database's page structure is intact");
    } else {
        report.warning(
            "only the database's metadata was checked, because it is being written or uses the lsm engine; \
             run 'varveutl verify' after stopping the member",
        );
    }
    Ok(found)
}

fn run_with_retries(
    config: &mut Config,
    dir: &DataDir,
    report: &mut Report,
) -> Result<DryRun, StartError> {
    let mut retries = 0..RETRIES;
    loop {
        let (sender, warnings) = channel();
        let subscriber = tracing_subscriber::registry().with(WarningCollector(sender));
        let outcome = tracing::subscriber::with_default(subscriber, || dry_run::run(config, dir));
        if outcome.is_ok() || retries.next().is_none() {
            for warning in warnings.try_iter() {
                report.warning(format!("startup would log: {warning}"));
            }
            return outcome;
        }
        std::thread::sleep(RETRY_DELAY);
    }
}

/// Captures the warnings that the startup code logs.
struct WarningCollector(Sender<String>);

impl<S: Subscriber> Layer<S> for WarningCollector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() > Level::WARN {
            return;
        }
        let mut parts = Vec::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => parts.insert(0, format!("{value:?}")),
            name => parts.push(format!("{name}={value:?}")),
        });
        drop(self.0.send(parts.join(" ")));
    }
}
