//! The settings that a member applies, as one command line for etcd.
//!
//! `Flags::set` records each value that it accepts, and `Flags::ignore` drops it, so this module need not know the
//! sources or their precedence.

use varve_client::Secret;
use varve_syntax::parse_bool;

use super::declare::Declaration;
use super::file::is_unset;
use super::flags::{Flags, declaration};
use super::known;
use super::warning::Warning;

impl Flags {
    /// `warnings` has the deprecated names that were used.
    pub fn etcd_command_line(&self, warnings: &[Warning]) -> CommandLine {
        let mut line = CommandLine::default();
        for (name, value) in self.applied.iter() {
            let Some(setting) = declaration(name).filter(|setting| is_needed(setting, value))
            else {
                continue;
            };
            if setting.is_varve_only {
                line.own_flags
                    .extend(Some(&*setting.name).filter(|name| !is_shorthand(name)));
            } else {
                line.set(name, value);
            }
        }
        for warning in warnings {
            if let Warning::OldName { given, current } = warning
                && let Some((name, _)) = line.flags.iter_mut().find(|(name, _)| name == current)
            {
                name.clone_from(given);
            }
        }
        line.use_common_log_flags();
        line
    }
}

/// The settings that etcd has too.
#[derive(Clone, Debug, Default)]
pub struct CommandLine {
    /// Names without dashes, and values. A name keeps its spelling, because older releases lack the current one. Some
    /// of them have only a key.
    pub flags: Vec<(String, Secret<String>)>,
    /// The Varve-only flags that no etcd flag replaces.
    pub own_flags: Vec<&'static str>,
}

impl CommandLine {
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.flags.iter().find(|(given, _)| given == name)?;
        Some(value)
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.remove(name);
        self.flags.push((name.to_owned(), value.to_owned().into()));
    }

    fn remove(&mut self, name: &str) -> Option<Secret<String>> {
        let position = self.flags.iter().position(|(given, _)| given == name)?;
        Some(self.flags.remove(position).1)
    }

    /// Replaces etcd 3.4's logging flags with those that mean the same in every release.
    fn use_common_log_flags(&mut self) {
        if self.remove("debug").is_some() {
            self.set("log-level", "debug");
        }
        if let Some(level) = self.remove("log-level") {
            // Older releases panic on other spellings.
            let level = level.to_ascii_lowercase().replace("warning", "warn");
            self.set("log-level", &level);
        }
        if self.get("log-level") == Some("debug") {
            // In 3.4, the level alone does not enable profiling.
            self.set("enable-pprof", "true");
        }
        if let Some(outputs) = self.remove("log-outputs").or(self.remove("log-output")) {
            self.set("log-outputs", &outputs);
            // 3.4's default logger supports only one standard stream.
            self.set("logger", "zap");
        }
    }
}

fn is_shorthand(name: &str) -> bool {
    name.starts_with("join")
        || matches!(name, "certs-dir" | "advertise-host" | "default-listen-all")
}

fn is_needed(setting: &Declaration, value: &str) -> bool {
    let name = &*setting.name;
    // Each release lacks some of the settings that a file may list with their defaults.
    let is_default = match (name, setting.default) {
        (_, Some("false")) | ("debug", _) => parse_bool(value) == Ok(false),
        // This is 3.5's default, and the other releases reject it.
        ("v2-deprecation", _) => value == "not-yet",
        (_, default) => {
            default == Some(value) && (setting.empty_key_is_default || known::is_removed(name))
        }
    };
    // etcd reads an empty list flag as one empty item, and some releases reject an empty choice.
    let is_empty = is_unset(name, value, !setting.empty_is_a_value);
    // v2 discovery has no effect on a member with data.
    let is_v2_discovery = known::is_removed(name) && name.starts_with("discovery");
    !(is_default || is_empty || is_v2_discovery || matches!(name, "config-file" | "version"))
}
