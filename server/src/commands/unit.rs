//! Runs a command with the arguments, the variables and the working directory of a systemd unit.
//!
//! systemd itself reads the environment files and expands the command line, in a transient unit. The command does not run
//! there, because it needs the operator's terminal, and backups that the member may not read.
use std::error::Error;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use varve_state::directory::absolute;
use varve_syntax::shell;

type Failure = Box<dyn Error>;

/// With these, a path means something else inside the unit.
const REMAPPING: [&str; 4] = [
    "RootDirectory",
    "RootImage",
    "BindPaths",
    "BindReadOnlyPaths",
];
/// The kernel follows no more links in one path.
const MAX_LINKS: usize = 40;

pub(super) fn output(command: &mut Command) -> Result<String, Failure> {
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

pub(super) fn property(unit: &str, name: &str) -> Result<String, Failure> {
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

/// Returns this program with the arguments `own`, then `--` and the unit's flags, in the unit's environment.
pub(super) fn with_settings(unit: &str, own: &[String]) -> Result<Command, Failure> {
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
    command.args(own).arg("--").args(flags.iter().skip(1));
    command
        .env_clear()
        .envs(variables.iter().filter_map(|it| it.split_once('=')));
    command.envs(
        ["TERM", "TMPDIR"]
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?))),
    );
    command.current_dir(directory.unwrap_or("/"));
    Ok(command)
}

/// An absolute path, and what it becomes as each of its links is resolved. A link's target need not exist.
pub(super) fn spellings(path: &Path) -> impl Iterator<Item = PathBuf> {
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
pub(super) fn check_mounted(paths: &[&Path]) -> Result<(), Failure> {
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
