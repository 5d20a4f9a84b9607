//! Translates a member's settings for the installed etcd, on behalf of `varve-switch to-etcd`.
//!
//! etcd ignores a variable or a key that it does not know, but rejects such a flag. So each setting is first offered to
//! that etcd as a flag, beside `--version`. The result is an environment file, because Debian's unit sets variables that
//! would conflict with flags. Settings that already mean the same to etcd need no translation, and keep their files.
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use varve_machine::apply::compat::minor;
use varve_settings::file::settings::all_keys;
use varve_settings::flags::DECLARATIONS;
use varve_settings::for_etcd::CommandLine;
use varve_settings::syntax::Kind;
use varve_syntax::parse_int;

use super::{add_identity, declared, to_file};
use crate::commands::preflight::report::Report;
use crate::commands::unit::output;
use crate::config::{Config, Environment};
use crate::listen::http::command_line::redact;
use crate::start::dry_run::DryRun;

type Failure = Box<dyn Error>;

/// `varve-switch` installs `etcd.json` here.
const CONFIG_FILE: &str = "/etc/default/etcd.json";
/// The Varve-only settings that protect nothing. The operator must remove any other.
const EXPENDABLE: [&str; 13] = [
    "auto-rejoin",
    "auto-repair",
    "backend",
    "compat-version",
    "console",
    "disable-actions",
    "fair-admission",
    "leader-priority",
    "max-in-flight-bytes",
    "nospace-auto-compact",
    // `check_member` requires that authentication is already enabled.
    "root-password-file",
    "scrub-interval",
    "scrub-rate",
];
/// The variables that etcd reads besides its settings. It logs any other `ETCD_*` variable, with the value.
const RUNTIME_VARIABLES: &str = "ETCD_UNSUPPORTED_ARCH ETCD_VERIFY GODEBUG GOGC GOMAXPROCS GOMEMLIMIT GOTRACEBACK \
    HTTP_PROXY HTTPS_PROXY NO_PROXY SSL_CERT_DIR SSL_CERT_FILE TMPDIR TZ";
/// Earlier releases ignore the allowed names in a file, and read a list in a flag as one name.
const HAS_NAME_LISTS: [u32; 3] = [3, 5, 15];

/// What preflight has found out about the member.
pub(in crate::commands::preflight) struct Member<'a> {
    pub(in crate::commands::preflight) config: &'a Config,
    pub(in crate::commands::preflight) args: &'a [String],
    pub(in crate::commands::preflight) stored: Option<&'a DryRun>,
}

struct Etcd<'a> {
    program: &'a Path,
    version: String,
    release: [u32; 3],
}

impl<'a> Etcd<'a> {
    fn new(program: &'a Path) -> Result<Self, Failure> {
        let printed = output(Command::new(program).arg("--version"))?;
        let version = (printed.lines()).find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.unwrap_or_default().to_owned();
        let numbers = version.split(['.', '-', '+']).take(3);
        let numbers: Vec<u32> = numbers.map_while(|it| it.parse().ok()).collect();
        let release = <[u32; 3]>::try_from(numbers)
            .map_err(|_| format!("{} --version printed no version", program.display()))?;
        Ok(Self {
            program,
            version,
            release,
        })
    }

    /// etcd parses every flag before it prints its version.
    fn accepts(&self, flags: &[String]) -> bool {
        let flags = redact(flags.iter().cloned());
        output(Command::new(self.program).arg("--version").args(flags)).is_ok()
    }
}

/// Reports why `etcd` cannot replace the member, or else writes the files that it needs to `dir`: none, the environment
/// file `etcd`, or that and `etcd.json`.
pub(in crate::commands::preflight) fn write(
    member: &Member<'_>,
    etcd: &Path,
    dir: &Path,
    report: &mut Report,
) -> Result<(), Failure> {
    let (config, etcd) = (member.config, Etcd::new(etcd)?);
    let environment = Environment::of_process();
    let mut line = config.etcd_command_line.clone();
    check_member(member, &line, &etcd)?;
    add_identity(config, &mut line);

    let mut is_native = !config.has_shorthands
        && line.own_flags.is_empty()
        && config.required_auth.is_none()
        && etcd.accepts(member.args);
    let file = config.subject().config_file;
    let text = file.as_ref().map(std::fs::read).transpose()?;
    let keys = text.map_or_default(|text| all_keys(&String::from_utf8_lossy(&text)));
    is_native &= !has_unit(&keys, &environment);

    let (mut words, mut needs_file) = (Vec::new(), false);
    for (name, value) in &line.flags {
        let word = format!("--{name}={}", **value);
        let has_flag = declared(&word).is_none_or(|(setting, ..)| setting.has_flag);
        let limits_names = name.contains("-cert-allowed-");
        if etcd.release < HAS_NAME_LISTS {
            if !has_flag || limits_names && value.contains(',') {
                return Err(format!("etcd {} cannot enforce {name}={}. Install etcd 3.5.15 or later, or change that setting", etcd.version, **value).into());
            }
            is_native &= !limits_names || file.is_none();
        }
        needs_file |= !has_flag;
        if !has_flag {
            words.push(word);
        } else if let Some(accepted) = spelling(&word, config, &etcd)? {
            is_native &= accepted == word;
            words.push(accepted);
        }
    }
    if is_native {
        return Ok(());
    }
    if !line.own_flags.is_empty() {
        let flags = line.own_flags.join(", --");
        report.note(format!("etcd has no equivalent of --{flags}"));
    }
    let mut variables = if needs_file {
        let (file, beside) = to_file(&words);
        std::fs::write(dir.join("etcd.json"), format!("{file:#}\n"))?;
        let named = ("ETCD_CONFIG_FILE".to_owned(), CONFIG_FILE.to_owned());
        vec![named, ("DAEMON_ARGS".to_owned(), beside.join(" "))]
    } else {
        to_variables(&words)
    };
    let is_read = |name: &str| {
        RUNTIME_VARIABLES
            .split(' ')
            .any(|it| it.eq_ignore_ascii_case(name))
    };
    variables.extend(
        environment
            .variables
            .into_iter()
            .filter(|(name, _)| is_read(name)),
    );
    Ok(std::fs::write(dir.join("etcd"), to_text(&variables)?)?)
}

/// Fails if etcd could not start on the member's data, or would protect it less.
fn check_member(member: &Member<'_>, line: &CommandLine, etcd: &Etcd<'_>) -> Result<(), Failure> {
    let mut lost = line.own_flags.clone();
    lost.retain(|name| !EXPENDABLE.contains(name));
    if !lost.is_empty() {
        return Err(format!("etcd does not support --{}. To run without that protection, remove it from the member's settings", lost.join(", --")).into());
    }
    if let Some(required) = &member.config.required_auth
        && !member.stored.is_some_and(|it| it.is_auth_enabled)
    {
        return Err(format!("etcd does not support {}, and would serve anyone unless authentication is enabled. Enable it, or remove that setting", required.setting()).into());
    }
    let [major, installed, _] = etcd.release;
    let version = member.stored.and_then(|it| minor(it.cluster.version()?));
    // A cluster whose version is undecided records 3.0.
    if let Some((3, cluster @ 1..)) = version
        && !(major == 3 && (cluster..=cluster + 1).contains(&installed))
    {
        return Err(format!("etcd {} cannot start in a cluster at version 3.{cluster}. Install etcd 3.{cluster}, or change the cluster's version first", etcd.version).into());
    }
    Ok(())
}

/// Whether a variable or a key has a size such as `8GiB`, which only Varve reads.
fn has_unit(keys: &[(String, String)], environment: &Environment) -> bool {
    let mut sizes = DECLARATIONS
        .iter()
        .filter(|it| matches!(it.kind, Kind::Size));
    sizes.any(|setting| {
        let names = [setting.name.clone(), variable(&setting.name)];
        let mut given = keys.iter().chain(&environment.variables);
        given.any(|(name, value)| {
            names.contains(name) && !value.is_empty() && parse_int(value).is_err()
        })
    })
}

/// The flag under the name that etcd knows, or nothing if etcd lacks it and it has no effect.
fn spelling(word: &str, config: &Config, etcd: &Etcd<'_>) -> Result<Option<String>, Failure> {
    let (setting, _, value) = declared(word).ok_or("a setting has no declaration")?;
    let others = std::iter::once(&setting.name).chain(&setting.alias);
    let mut words =
        std::iter::once(word.to_owned()).chain(others.map(|name| format!("--{name}={value}")));
    let accepted = words.find(|word| etcd.accepts(std::slice::from_ref(word)));
    let is_idle =
        setting.default == Some(value) || setting.name == "enable-v2" && !config.enable_v2;
    if accepted.is_none() && !is_idle {
        let word = redact(std::iter::once(word.to_owned())).concat();
        return Err(format!(
            "etcd {} does not accept {word}. Install a release that does, or change that setting",
            etcd.version
        )
        .into());
    }
    Ok(accepted)
}

fn variable(flag: &str) -> String {
    format!("ETCD_{}", flag.to_ascii_uppercase().replace('-', "_"))
}

/// An empty variable counts as unset, so such a setting remains a flag.
fn to_variables(words: &[String]) -> Vec<(String, String)> {
    let (mut variables, mut empty) = (Vec::new(), Vec::new());
    for word in words {
        match word.trim_start_matches('-').split_once('=') {
            Some((name, value)) if !value.is_empty() => {
                variables.push((variable(name), value.to_owned()));
            }
            _ => empty.push(word.as_str()),
        }
    }
    variables.push(("DAEMON_ARGS".to_owned(), empty.join(" ")));
    variables
}

/// An environment file for systemd.
fn to_text(variables: &[(String, String)]) -> Result<String, Failure> {
    let mut text = "# Translated from Varve's settings by varve-switch.\n".to_owned();
    for (name, value) in variables.iter().filter(|(_, value)| !value.is_empty()) {
        let value = value.replace('\\', r"\\").replace('"', "\\\"");
        writeln!(text, "{name}=\"{value}\"")?;
    }
    Ok(text)
}
