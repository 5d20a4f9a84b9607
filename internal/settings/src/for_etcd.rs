//! Converts a member's flags, variables and configuration file to one command line for etcd.
//!
//! The result is flags even for a file, because older releases silently ignore some of a file's TLS settings.

use varve_syntax::parse_bool;

use super::argv::{self, variable_of};
use super::environment::Environment;
use super::error::ConfigError;
use super::file::{self, is_unset};
use super::flags::{Flags, declaration};
use super::known;
use super::size::parse_signed_bytes;
use super::syntax::{Kind, items};
use super::warning::Warning;

/// The settings that etcd has too.
#[derive(Debug, Default)]
pub struct CommandLine {
    /// Names without dashes, and values. A name keeps its spelling, because older releases lack the current one.
    pub flags: Vec<(String, String)>,
    /// The keys of the file that have no flag.
    pub omitted_keys: Vec<String>,
}

impl CommandLine {
    fn remove(&mut self, name: &str) -> Option<String> {
        let position = self.flags.iter().position(|(given, _)| given == name)?;
        Some(self.flags.remove(position).1)
    }

    fn set(&mut self, name: &str, value: String) {
        self.remove(name);
        self.flags.push((name.to_owned(), value));
    }

    /// Replaces etcd 3.4's logging flags with those that mean the same in every release.
    fn use_common_log_flags(&mut self) {
        if self.remove("debug").is_some() {
            self.set("log-level", "debug".to_owned());
        }
        let is_debug = |(name, value): &(String, String)| name == "log-level" && value == "debug";
        if self.flags.iter().any(is_debug) {
            // In 3.4, the level alone does not enable profiling.
            self.set("enable-pprof", "true".to_owned());
        }
        let outputs = self.remove("log-outputs");
        if let Some(outputs) = outputs.or(self.remove("log-output")) {
            self.set("log-outputs", outputs);
            // 3.4's default logger supports only one standard stream.
            self.set("logger", "zap".to_owned());
        }
    }
}

/// Converts settings that Varve has accepted with these `warnings`. It omits those that Varve ignores.
pub fn command_line(
    args: &[String],
    environment: &Environment,
    warnings: &[Warning],
) -> Result<CommandLine, ConfigError> {
    let path = warnings.iter().find_map(|warning| match warning {
        Warning::FromFile { path, .. } => Some(path.as_str()),
        _ => None,
    });
    let table = argv::table(&Flags::command());
    let (mut line, mut given) = (CommandLine::default(), Vec::new());
    let mut typed = argv::typed(args).spelled;
    if let Some(path) = path {
        let read = file::read(path)?;
        line.omitted_keys = read.unknown;
        for setting in read.known {
            if table.contains_key(setting.flag) {
                given.push((setting.flag.to_owned(), setting.value));
            } else if for_etcd(setting.flag, &setting.value).is_some() {
                line.omitted_keys.push(setting.key);
            }
        }
        typed.retain(|(name, _)| file::applies_with_file(name));
    } else {
        given.extend(table.keys().filter_map(|name| {
            let variable = variable_of(name);
            let (_, value) = environment
                .variables
                .iter()
                .find(|(it, _)| *it == variable)?;
            Some((name.clone(), value.clone()))
        }));
    }
    given.extend(typed);

    for (name, value) in &given {
        let known = &table[name];
        let is_current =
            |(other, value): &(String, String)| *other == known.name && !value.is_empty();
        // A file and the environment may have both spellings, and invalid values for removed settings.
        if known.name != *name && given.iter().any(is_current)
            || known::is_removed(name) && Flags::default().set(&known.name, value).is_err()
            || known.keeps && value.is_empty()
            || warnings.iter().any(|warning| warning.skips(name))
        {
            continue;
        }
        // The last value wins, except that etcd merges feature gates.
        line.flags
            .retain(|(earlier, _)| earlier != name || name == "feature-gates");
        line.flags
            .extend(for_etcd(&known.name, value).map(|value| (name.clone(), value)));
    }
    line.use_common_log_flags();
    Ok(line)
}

/// The value in etcd's syntax, or `None` if etcd does not need the setting.
fn for_etcd(name: &str, value: &str) -> Option<String> {
    let setting = declaration(name).filter(|setting| !setting.is_varve_only)?;
    // A file has these two lists as text.
    let is_list = setting.kind == Kind::Texts || matches!(name, "cors" | "host-whitelist");
    // Varve ignores spaces around items, and empty items. etcd does not.
    let value = &*if is_list {
        items(value).collect::<Vec<_>>().join(",")
    } else {
        value.to_owned()
    };
    // Each release lacks some of the settings that a file may list with their defaults.
    let is_default = match (name, setting.default) {
        (_, Some("false")) | ("debug", _) => parse_bool(value) == Ok(false),
        // This is 3.5's default, and the other releases reject it.
        ("v2-deprecation", _) => value == "not-yet",
        (_, default) => {
            default == Some(value) && (setting.empty_key_is_default || known::is_removed(name))
        }
    };
    // etcd reads an empty list flag as one empty item.
    let is_empty = is_unset(name, value, true);
    // v2 discovery has no effect on a member with data.
    let is_v2_discovery = known::is_removed(name) && name.starts_with("discovery");
    if is_default || is_empty || is_v2_discovery || matches!(name, "config-file" | "version") {
        return None;
    }
    Some(match parse_signed_bytes(value) {
        Ok(bytes) if setting.kind == Kind::Size => bytes.to_string(),
        _ => value.to_owned(),
    })
}
