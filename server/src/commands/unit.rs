//! Runs a command with the arguments, the variables and the working directory of a systemd unit.
//!
//! The unit is read as data, and none of its commands runs. Anything in it that this module cannot reproduce is an error,
//! because the command would then work on other files than the service. Only the environment files are left to systemd's
//! own parser, in a transient unit. The command does not run there, because it needs the operator's terminal, and backups
//! that the member may not read.
use std::error::Error;
use std::fs::File;
use std::io::Read as _;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use varve_state::directory::absolute;
use varve_syntax::shell;

use self::directives::Directives;

mod command_line;
mod directives;

type Failure = Box<dyn Error>;
type Variables = Vec<(String, String)>;

/// Where systemd looks for a program without a directory.
const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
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

/// The environment of a transient unit that has these properties.
fn environment(properties: &[String]) -> Result<Variables, Failure> {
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
            .args(["--", "env", "--null"]),
    )?;
    Ok(std::fs::read_to_string(&file)?
        .split_terminator('\0')
        .filter_map(|it| it.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}

fn unsupported(unit: &str, what: &str) -> Failure {
    format!(
        "failed to read the settings of {unit}, which has {what}; change the unit, or pass the member's flags instead of --service"
    )
    .into()
}

/// The words of the unit's command, before their variables are expanded.
fn command_words(unit: &str) -> Result<Vec<String>, Failure> {
    let rejected = |what: String| unsupported(unit, &what);
    let drop_ins = command_line::split(&property(unit, "DropInPaths")?);
    let drop_ins = drop_ins.ok_or_else(|| unsupported(unit, "a quote in a drop-in's name"))?;
    let mut directives = Directives::default();
    for path in std::iter::once(property(unit, "FragmentPath")?).chain(drop_ins) {
        let text =
            std::fs::read(&path).map_err(|error| format!("failed to read {path}: {error}"))?;
        directives.read(&String::from_utf8_lossy(&text));
    }
    let line = directives.command().map_err(rejected)?;
    let start = property(unit, "ExecStart")?;
    let loaded = start
        .split_once(" ; argv[]=")
        .and_then(|(_, rest)| rest.rsplit_once(" ; ignore_errors="));
    let words = command_line::words(line, loaded.unwrap_or_default().0).map_err(rejected)?;
    if !words.first().is_some_and(|program| is_server(program)) {
        return Err(unsupported(
            unit,
            "a script or another program in ExecStart=",
        ));
    }
    Ok(words)
}

/// A wrapper script can have the server's name too.
fn is_server(program: &str) -> bool {
    let mut paths = SEARCH_PATH
        .split(':')
        .map(|dir| Path::new(dir).join(program));
    let mut magic = [0; 4];
    ["varve", "etcd"]
        .iter()
        .any(|name| Path::new(program).ends_with(name))
        && (paths.find_map(|path| File::open(path).ok()))
            .is_some_and(|mut file| file.read_exact(&mut magic).is_ok())
        && magic == *b"\x7fELF"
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
    let words = command_words(unit)?;
    let directory = property(unit, "WorkingDirectory")?;
    let directory = match directory.trim_start_matches(['!', '-']) {
        "" => "/",
        path if path.starts_with('/') => path,
        home => return Err(unsupported(unit, &format!("WorkingDirectory={home}"))),
    };

    let variables = Some(property(unit, "Environment")?).filter(|it| !it.is_empty());
    let mut properties = Vec::from_iter(variables.map(|it| format!("Environment={it}")));
    let (files, required) = (
        property(unit, "EnvironmentFiles")?,
        property(unit, "RequiresMountsFor")?,
    );
    let mut paths: Vec<&Path> = required.split_whitespace().map(Path::new).collect();
    paths.push(directory.as_ref());
    for line in files.lines() {
        let (path, ignores_errors) = line.rsplit_once(" (ignore_errors=").unwrap_or((line, ""));
        // Another unit writes such a file before the start.
        if spellings(path.as_ref()).any(|it| it.starts_with("/run")) && !Path::new(path).exists() {
            return Err(unsupported(
                unit,
                &format!("EnvironmentFile={path}, a file that does not exist yet"),
            ));
        }
        let prefix = if ignores_errors == "yes)" { "-" } else { "" };
        properties.push(format!("EnvironmentFile={prefix}{path}"));
        paths.push(path.as_ref());
    }
    check_mounted(&paths)?;
    let (variables, of_systemd) = (environment(&properties)?, environment(&[])?);
    // The service gets other values than a transient unit for variables such as USER and HOME.
    let mut assigned = variables.clone();
    assigned.retain(|(name, _)| of_systemd.iter().all(|(other, _)| other != name));
    let flags =
        command_line::expand(&words[1..], &assigned).map_err(|what| unsupported(unit, &what))?;

    let mut command = Command::new(std::env::current_exe()?);
    command.args(own).arg("--").args(flags);
    command.env_clear().envs(variables);
    command.envs(
        ["TERM", "TMPDIR"]
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?))),
    );
    command.current_dir(directory);
    Ok(command)
}

/// Fails if the unit's sandbox hides one of the paths, or has its own directory there.
pub(super) fn check_shared(unit: &str, paths: &[&Path]) -> Result<(), Failure> {
    const PRIVATE: [(&str, &[&str]); 3] = [
        ("PrivateTmp", &["/tmp", "/var/tmp"]),
        ("DynamicUser", &["/tmp", "/var/tmp"]),
        ("ProtectHome", &["/home", "/root", "/run/user"]),
    ];
    for path in paths.iter().flat_map(|path| spellings(path)) {
        for (name, roots) in PRIVATE {
            if roots.iter().any(|root| path.starts_with(root))
                && !matches!(&*property(unit, name)?, "no" | "read-only")
            {
                return Err(format!(
                    "{unit} does not see this host's {}, because of {name}=; change the path or the unit",
                    shell::path(&path)
                )
                .into());
            }
        }
    }
    Ok(())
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

#[cfg(test)]
mod tests;
