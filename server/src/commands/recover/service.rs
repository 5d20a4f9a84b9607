//! `--service`: recovers the member of a systemd unit, and starts it.
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use varve_state::directory::absolute;
use varve_state::layout::{DataDir, unusable};
use varve_syntax::shell;
use varve_vfs::{RealFs, durable, is_link_or_mount};

use super::Failure;
use super::args::Args;
use crate::commands::unit::{
    check_mounted, check_shared, output, property, spellings, with_settings,
};
use crate::config::{Config, Environment};

/// Set for the process that already has the unit's settings.
const ENTERED: &str = "VARVE_RECOVER_IN_SERVICE";

/// With `--service`, replaces this process, unless that has happened.
pub(super) fn enter(args: &Args, environment: &Environment) -> Result<(), Failure> {
    let has_variable =
        |test: fn(&str) -> bool| environment.variables.iter().any(|(name, _)| test(name));
    let Some(unit) = &args.service else {
        let has_settings =
            !args.member_flags.is_empty() || has_variable(|name| name.starts_with("ETCD_"));
        if !has_settings && property("varve", "LoadState").is_ok_and(|state| state == "loaded") {
            return Err("this host has varve.service: add --service to use its settings, or else pass the member's flags".into());
        }
        return Ok(());
    };
    if has_variable(|name| name == ENTERED) {
        return Ok(());
    }
    if let Some(flag) = args.member_flags.first() {
        return Err(
            format!("--service reads the member's flags from the unit; remove {flag}").into(),
        );
    }
    let mut words = vec!["recover".to_owned()];
    words.extend(args.words());
    words.extend(args.apply.iter().map(|id| format!("--apply={id}")));
    Err(with_settings(unit, &words)?.env(ENTERED, "1").exec().into())
}

/// Fails unless the service could use the member's directories.
pub(super) fn check_directories(unit: &str, config: &Config, dir: &DataDir) -> Result<(), Failure> {
    check_mounted(&[&dir.snap, &dir.wal])?;
    let archive = config.archive.as_ref();
    let archive = archive.and_then(|it| it.url.strip_prefix("file://").map(Path::new));
    let file = config.subject().config_file;
    let paths = [&*dir.snap, &*dir.wal].into_iter().chain(archive);
    check_shared(unit, &paths.chain(file.as_deref()).collect::<Vec<_>>())?;
    // The operator can go without an archive.
    if let Some(root) = archive
        && let Err(error) = check_mounted(&[root])
    {
        super::print(&format!(
            "Warning: the archive may look empty or unreadable, because {error}"
        ));
    }
    let Some((uid, gid)) = owner(unit)? else {
        return Ok(());
    };
    // New files get their directory's owner.
    for path in directories(dir).into_iter().filter(|path| is_used(path)) {
        if path.metadata().map_err(unusable(&path))?.uid() != uid {
            let path = shell::path(&absolute(&path));
            return Err(format!("{path} does not belong to the user of {unit}. If it is only this member's, run: chown {uid}:{gid} {path}").into());
        }
    }
    Ok(())
}

/// The data directory, `member`, and a WAL directory that a recovery leaves in place.
fn directories(dir: &DataDir) -> Vec<PathBuf> {
    let is_kept = !dir.wal.starts_with(dir.member()) || is_link_or_mount(&dir.wal);
    let wal = is_kept.then(|| dir.wal.clone());
    [dir.root.clone(), dir.member()]
        .into_iter()
        .chain(wal)
        .collect()
}

/// False for a directory that is missing, or is a new volume.
fn is_used(dir: &Path) -> bool {
    let mut entries = dir.read_dir().into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name() != "lost+found")
}

/// The user and group IDs of the service, unless it runs as root or systemd assigns its files at the start.
fn owner(unit: &str) -> Result<Option<(u32, u32)>, Failure> {
    let user = property(unit, "User")?;
    if user.is_empty() || property(unit, "DynamicUser")? == "yes" {
        return Ok(None);
    }
    let id =
        |flag| Ok::<u32, Failure>(output(Command::new("id").args([flag, "--", &user]))?.parse()?);
    Ok(Some((id("-u")?, id("-g")?)).filter(|(uid, _)| *uid != 0))
}

/// A service that waits for its restart has no process to detect.
pub(super) fn check_stopped(args: &Args) -> Result<(), Failure> {
    let Some(unit) = &args.service else {
        return Ok(());
    };
    match &*property(unit, "ActiveState")? {
        "inactive" | "failed" => Ok(()),
        state => Err(format!("{unit} is {state}; stop it first").into()),
    }
}

/// A unit that wants the service starts it again whenever it restarts itself.
pub(super) fn name_dependents(args: &Args) -> Result<(), Failure> {
    let Some(unit) = args
        .service
        .as_ref()
        .filter(|_| check_stopped(args).is_err())
    else {
        return Ok(());
    };
    let mut services = Vec::new();
    for relation in ["WantedBy", "RequiredBy", "UpheldBy"] {
        for other in property(unit, relation)?.split_whitespace() {
            // After a migration, `etcd.service` only stands in for this unit.
            let restarts = relation == "UpheldBy" || other.ends_with(".service");
            if restarts && property(other, "RefuseManualStop")? != "yes" {
                services.push(other.to_owned());
            }
        }
    }
    if !services.is_empty() {
        super::print(&format!(
            "If {unit} starts again after you stop it, stop these until it is recovered: {}",
            services.join(" ")
        ));
    }
    Ok(())
}

/// With `--start`, starts the service. It does not wait, because the start job of a member waits for a quorum.
pub(super) fn start(args: &Args) -> Result<(), Failure> {
    let Some(unit) = args.service.as_ref().filter(|_| args.start) else {
        return advise_start(args);
    };
    output(Command::new("systemctl").args(["start", "--no-block", "--", unit]))
        .map_err(|error| format!("the member's files are ready, but {error}"))?;
    let word = shell::word(unit.as_bytes());
    super::print(&format!(
        "Starting {unit}. Its log is in: journalctl -u {word}"
    ));
    warn_if_disabled(unit)
}

/// Prints the command that starts the service.
fn advise_start(args: &Args) -> Result<(), Failure> {
    let Some(unit) = &args.service else {
        return Ok(());
    };
    let word = shell::word(unit.as_bytes());
    super::print(&format!(
        "To start this member, run: sudo systemctl start --no-block {word}"
    ));
    warn_if_disabled(unit)
}

/// An operator may have disabled it on purpose.
fn warn_if_disabled(unit: &str) -> Result<(), Failure> {
    if matches!(
        &*property(unit, "UnitFileState")?,
        "disabled" | "enabled-runtime"
    ) {
        super::print(&format!(
            "Warning: {unit} is not enabled. To have it start after a reboot, run: sudo systemctl enable {}",
            shell::word(unit.as_bytes())
        ));
    }
    Ok(())
}

/// The targets of the member's directories that are missing or empty.
fn unused_directories(dir: &DataDir) -> impl Iterator<Item = PathBuf> {
    let unused = directories(dir).into_iter().filter(|path| !is_used(path));
    unused.filter_map(|path| spellings(&path).last())
}

/// Gives the service's user each of the member's directories that is missing or empty. After a lost disk, they are root's.
pub(super) fn create_directories(args: &Args, dir: &DataDir) -> Result<(), Failure> {
    let Some((uid, gid)) = args.service.as_deref().map(owner).transpose()?.flatten() else {
        return Ok(());
    };
    for path in unused_directories(dir) {
        let missing: Vec<_> = path
            .ancestors()
            .skip(1)
            .take_while(|level| !level.exists())
            .collect();
        durable::create_dir_all(&RealFs, &path, 0o700).map_err(unusable(&path))?;
        for level in missing.into_iter().chain([&*path]) {
            chown(level, Some(uid), Some(gid)).map_err(unusable(level))?;
        }
    }
    Ok(())
}
