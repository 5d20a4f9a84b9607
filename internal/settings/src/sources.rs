//! Combines the command line with the variables or the configuration file.

use varve_machine::CompatVersion;

use crate::argv::{self, End};
use crate::environment::Environment;
use crate::error::ConfigError;
use crate::flags::Flags;
use crate::protections::requests;
use crate::warning::Warning;
use crate::{file, variables};

/// The action that a command line requests.
#[derive(Debug)]
pub enum Request {
    Help,
    Version(CompatVersion),
    /// Each value is well-formed, but their combination is not validated.
    Run(Box<Flags>, Vec<Warning>),
}

/// Reads the arguments (without the program name) and the environment, or the file that they specify.
pub fn read(args: &[String], environment: &Environment) -> Result<Request, ConfigError> {
    let mut typed = argv::typed(args);
    // As in Go, the command line is read first, up to its first error.
    let usage = |e: clap::Error| ConfigError::Usage(e.to_string().trim_end().to_owned());
    let flags = Flags::read(&typed.args).map_err(usage)?;
    match typed.end {
        End::All => {}
        End::Help => return Ok(Request::Help),
        End::Wrong(error) => return Err(error),
    }
    if flags.version == Some(true) {
        return Ok(Request::Version(flags.compat_version.unwrap_or_default()));
    }
    if let Some(path) = file::named(&flags, environment)? {
        let text = file::read(&path)?;
        let (mut flags, warnings) = file::configure(&path, &text, &typed, environment)?;
        let mut asked = requests::of_keys(&file::settings::all_keys(&text));
        asked.extend(requests::of_flags(&typed.args));
        asked.extend(requests::of_variables(&environment.variables));
        asked.retain(|request| !request.is_set_by(flags.overrides.iter()));
        flags.requests = asked;
        return Ok(Request::Run(Box::new(flags), warnings));
    }
    let (mut all, inherited) = variables::read(&environment.variables, &mut typed)?;
    all.extend_from_slice(&typed.args);
    let mut flags = Flags::read(&all).map_err(usage)?;
    flags.inherited = inherited;
    flags.requests = requests::of_variables(&environment.variables);
    let of_flags = requests::of_flags(&typed.args).into_iter();
    flags
        .requests
        .extend(of_flags.filter(crate::request::Request::is_blank));
    flags
        .requests
        .retain(|request| !request.is_set_by(typed.given.iter()));
    flags.unsupported = typed.not_yet;
    Ok(Request::Run(Box::new(flags), typed.warnings))
}

/// A member's settings as a message may repeat them. Each has a name and a value.
#[derive(Debug)]
pub struct Repeatable {
    pub flags: Vec<(String, String)>,
    pub variables: Vec<(String, String)>,
}

/// Omits the settings of a force, credentials, and the variables that are not settings, which can be another program's secrets.
pub fn repeatable(args: &[String], variables: &[(String, String)]) -> Repeatable {
    const OMITTED: [&str; 5] = [
        "force-new-cluster",
        "bump-revision",
        "discovery-user",
        "discovery-password",
        "version",
    ];
    let mut table = argv::table(&Flags::command());
    table.retain(|_, known| !OMITTED.contains(&&*known.name));
    let masked = |name: &str, value: &str| {
        let value = if value.contains("://") && !value.starts_with("file:") {
            varve_client::mask_credentials(value)
        } else {
            value.to_owned()
        };
        (name.to_owned(), value)
    };
    let typed = argv::typed(args);
    let flags = typed.args.iter();
    let flags = flags.filter_map(|arg| arg.strip_prefix("--")?.split_once('='));
    let is_setting = |name: &str| table.keys().any(|flag| argv::variable_of(flag) == name);
    Repeatable {
        flags: flags
            .filter(|(name, _)| table.contains_key(*name))
            .map(|(name, value)| masked(name, value))
            .collect(),
        variables: variables
            .iter()
            .filter(|(name, _)| is_setting(name))
            .map(|(name, value)| masked(name, value))
            .collect(),
    }
}
