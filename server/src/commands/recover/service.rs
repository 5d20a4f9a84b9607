//! `--service`: runs the command with the arguments, the variables and the working directory of a systemd unit.
//!
//! systemd itself reads the environment files and expands the command line, in a transient unit. The command does not run
//! there, because it needs the operator's terminal, and backups that the member may not read.
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use varve_state::directory::advice::absolute;
use varve_state::directory::layout::{DataDir, unusable};
use varve_state::directory::shell;
use varve_vfs::{RealFs, durable, is_link_or_mount};

use super::Failure;
use super::args::Args;
use crate::config::{Config, Environment};

/// Set for the process that already has the unit's settings.
const ENTERED: &str = "VARVE_RECOVER_IN_SERVICE";
/// With these, a path means something else inside the unit.
const REMAPPING: [&str; 4] = [
    "RootDirectory",
    "RootImage",
    "BindPaths",
    "BindReadOnlyPaths",
];
/// The kernel follows no more links in one path.
const MAX_LINKS: usize = 40;

fn output(command: &mut Command) -> Result<String, Failure> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command
        .output()
        .map_err(|error| format!("failed to run {program}: {error}"))?;
    if !output.status.success() {
        return Err(format!(
            "{program} failed ({}): {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        )
        .into());
    }
    Ok(String::from_utf8(output.stdout)?
        .trim_end_matches('\n')
        .to_owned())
}

fn property(unit: &str, name: &str) -> Result<String, Failure> {
    output(Command::new("systemctl").args(["show", "--value", "--property", name, "--", unit]))
}

/// Runs `command` in a transient unit, and returns the strings that it prints, each of which ends with NUL.
fn run_in_unit(properties: &[String], command: &[&str]) -> Result<Vec<String>, Failure> {
    // The variables may be secrets.
    let file = tempfile::NamedTempFile::new_in("/run")?;
    let to_file = format!("StandardOutput=file:{}", file.path().display());
    let properties = properties
        .iter()
        .chain([&to_file])
        .map(|it| format!("--property={it}"));
    output(
        Command::new("systemd-run")
            .args(["--quiet", "--collect", "--service-type=oneshot"])
            .args(properties)
            .arg("--")
            .args(command),
    )?;
    Ok(std::fs::read_to_string(&file)?
        .split_terminator('\0')
        .map(str::to_owned)
        .collect())
}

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
    if !rustix::process::geteuid().is_root() {
        return Err("--service needs root".into());
    }
    // The member's next start would use these unit files too, and /etc/fstab.
    output(Command::new("systemctl").arg("daemon-reload"))?;
    let state = property(unit, "LoadState")?;
    if state != "loaded" {
        return Err(format!("failed to read the settings of {unit}, which is {state}").into());
    }
    let unsupported = |what: &str| {
        format!(
            "failed to read the settings of {unit}, which has {what}; pass the member's flags instead of --service"
        )
    };
    for name in REMAPPING {
        if !property(unit, name)?.is_empty() {
            return Err(unsupported(&format!("{name}=")).into());
        }
    }
    let start = property(unit, "ExecStart")?;
    let line = start
        .split_once(" ; argv[]=")
        .and_then(|(_, rest)| rest.split_once(" ; ignore_errors="));
    let words: Vec<_> = line
        .into_iter()
        .flat_map(|(line, _)| line.split(' '))
        .collect();
    if !words.first().is_some_and(|program| {
        ["varve", "etcd"]
            .iter()
            .any(|name| Path::new(program).ends_with(name))
    }) {
        return Err(unsupported("another program in ExecStart=").into());
    }

    let variables = Some(property(unit, "Environment")?).filter(|it| !it.is_empty());
    let mut properties = Vec::from_iter(variables.map(|it| format!("Environment={it}")));
    let (files, required) = (
        property(unit, "EnvironmentFiles")?,
        property(unit, "RequiresMountsFor")?,
    );
    let mut paths: Vec<&Path> = required.split_whitespace().map(Path::new).collect();
    for line in files.lines() {
        let (path, ignores_errors) = line.rsplit_once(" (ignore_errors=").unwrap_or((line, ""));
        let prefix = if ignores_errors == "yes)" { "-" } else { "" };
        properties.push(format!("EnvironmentFile={prefix}{path}"));
        paths.push(path.as_ref());
    }
    check_mounted(&paths)?;
    let flags = run_in_unit(&properties, &[&["printf", r"%s\0"], &words[..]].concat())?;
    let variables = run_in_unit(&properties, &["env", "--null"])?;
    let directory = property(unit, "WorkingDirectory")?;
    let directory = Some(directory.trim_start_matches(['!', '-'])).filter(|it| it.starts_with('/'));

    let mut command = Command::new(std::env::current_exe()?);
    command.arg("recover").args(args.words());
    command.args(args.apply.iter().map(|id| format!("--apply={id}")));
    command.arg("--").args(flags.iter().skip(1));
    command
        .env_clear()
        .envs(variables.iter().filter_map(|it| it.split_once('=')));
    command.envs(
        ["TERM", "TMPDIR"]
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?))),
    );
    Err(command
        .env(ENTERED, "1")
        .current_dir(directory.unwrap_or("/"))
        .exec()
        .into())
}

/// An absolute path, and what it becomes as each of its links is resolved. A link's target need not exist.
fn spellings(path: &Path) -> impl Iterator<Item = PathBuf> {
    let follow = |path: &PathBuf| {
        let mut levels: Vec<_> = path.ancestors().collect();
        levels.reverse();
        let (link, target) = levels
            .into_iter()
            .find_map(|level| Some((level, level.read_link().ok()?)))?;
        let (mut resolved, rest) = (link.parent()?.to_owned(), path.strip_prefix(link).ok()?);
        for part in target.join(rest).components() {
            match part {
                Component::ParentDir => {
                    resolved.pop();
                }
                part => resolved.push(part),
            }
        }
        Some(resolved)
    };
    std::iter::successors(Some(absolute(path)), follow).take(MAX_LINKS)
}

/// An unmounted volume would look like lost data now, and hide the recovered files later. Only the operator knows
/// whether it is the member's or a retired one, so this mounts nothing.
fn check_mounted(paths: &[&Path]) -> Result<(), Failure> {
    let listed = output(Command::new("systemctl").args([
        "list-unit-files",
        "--no-legend",
        "--full",
        // An empty list would be an error, and every host has targets.
        "--type=mount,target",
    ]))?;
    let paths: Vec<_> = paths.iter().flat_map(|path| spellings(path)).collect();
    let units = listed.lines().filter_map(|line| line.split(' ').next());
    for unit in units.filter(|unit| Path::new(unit).extension().is_some_and(|it| it == "mount")) {
        let mount = property(unit, "Where")?;
        if !mount.is_empty()
            && paths.iter().any(|path| path.starts_with(&mount))
            && property(unit, "ActiveState")? != "active"
            && property(unit, "LoadState")? != "masked"
        {
            return Err(format!(
                "{mount} is not mounted. If the member still uses that volume, mount it. If it is lost or retired, remove it from /etc/fstab, or run: systemctl mask -- {}",
                shell::word(unit.as_bytes())
            ).into());
        }
    }
    Ok(())
}

/// Fails unless the service could use the member's directories.
pub(super) fn check_directories(unit: &str, config: &Config, dir: &DataDir) -> Result<(), Failure> {
    check_mounted(&[&dir.snap, &dir.wal])?;
    // The operator can go without an archive.
    if let Some(root) = config
        .archive
        .as_ref()
        .and_then(|it| it.url.strip_prefix("file://"))
        && let Err(error) = check_mounted(&[root.as_ref()])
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
