//! `--service`: runs the command with the arguments, the variables and the working directory of a systemd unit.
//!
//! systemd itself reads the environment files and expands the command line, in a transient unit. The command does not run
//! there, because it needs the operator's terminal, and backups that the member may not read.
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use varve_state::directory::advice::absolute;
use varve_state::directory::layout::{DataDir, unusable};
use varve_state::directory::shell;
use varve_vfs::{RealFs, durable};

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
            "{program} failed: {}",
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

    let mut properties = Vec::new();
    for name in ["Environment", "RequiresMountsFor"] {
        let value = property(unit, name)?;
        properties.extend((!value.is_empty()).then(|| format!("{name}={value}")));
    }
    for line in property(unit, "EnvironmentFiles")?.lines() {
        let (path, ignores_errors) = line.rsplit_once(" (ignore_errors=").unwrap_or((line, ""));
        let prefix = if ignores_errors == "yes)" { "-" } else { "" };
        properties.push(format!("EnvironmentFile={prefix}{path}"));
    }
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
pub(super) fn check_volumes(config: &Config, dir: &DataDir) -> Result<(), Failure> {
    let listed = output(Command::new("systemctl").args([
        "list-unit-files",
        "--no-legend",
        "--full",
        "--type=mount",
    ]))?;
    for unit in listed.lines().filter_map(|line| line.split(' ').next()) {
        let mount = property(unit, "Where")?;
        let has =
            |path: &Path| !mount.is_empty() && spellings(path).any(|it| it.starts_with(&mount));
        let archive = config
            .archive
            .as_ref()
            .and_then(|it| it.url.strip_prefix("file://"));
        let has_data = has(&dir.snap) || has(&dir.wal);
        if !(has_data || archive.is_some_and(|root| has(root.as_ref())))
            || property(unit, "ActiveState")? == "active"
            || property(unit, "LoadState")? == "masked"
        {
            continue;
        }
        let what = format!("{mount} is not mounted");
        if has_data {
            let unit = shell::word(unit.as_bytes());
            return Err(format!("{what}. If it is this member's volume, mount it. If it is lost or retired, remove it from /etc/fstab, or run: systemctl mask -- {unit}").into());
        }
        // The operator can go without an archive.
        super::print(&format!(
            "Warning: {what}, so the archive may look empty or unreadable."
        ));
    }
    Ok(())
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

/// New files inherit their directory's owner, but the parent of a lost data directory can be root's.
pub(super) fn create_data_dir(args: &Args, root: &Path) -> Result<(), Failure> {
    // An empty one may be a new volume, or the result of an interrupted call.
    let is_used = root
        .read_dir()
        .is_ok_and(|mut all| all.any(|it| it.is_ok_and(|it| it.file_name() != "lost+found")));
    let Some(unit) = args.service.as_ref().filter(|_| !is_used) else {
        return Ok(());
    };
    let user = property(unit, "User")?;
    // systemd assigns the directory of a dynamic user at the start.
    if user.is_empty() || property(unit, "DynamicUser")? == "yes" {
        return Ok(());
    }
    let id =
        |flag| Ok::<u32, Failure>(output(Command::new("id").args([flag, "--", &user]))?.parse()?);
    let (uid, gid) = (id("-u")?, id("-g")?);
    let missing: Vec<_> = root
        .ancestors()
        .skip(1)
        .take_while(|level| !level.as_os_str().is_empty() && !level.exists())
        .collect();
    durable::create_dir_all(&RealFs, root, 0o700).map_err(unusable(root))?;
    for level in missing.into_iter().chain([root]) {
        chown(level, Some(uid), Some(gid)).map_err(unusable(level))?;
    }
    Ok(())
}
