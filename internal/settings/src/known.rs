//! Flags of etcd that we know by name but do not honour (yet), and those etcd itself ignores.
//!
//! A flag that would be parsed and then not honoured could cost somebody their data or their safety,
//! so it is refused by name, except with a value that changes nothing: what we do anyway, or etcd's default, which is what
//! a command line without the flag asks for.

use super::error::ConfigError;
use super::flags::DECLARATIONS;
use super::warning::Warning;

/// A flag of etcd 3.4 to 3.6 without an implementation here.
#[derive(Debug)]
pub(crate) struct Unsupported {
    /// Name without dashes.
    pub name: &'static str,
    /// Values that ask for exactly what this version does.
    honoured: &'static [&'static str],
    /// Whether no value means anything here.
    no_object: bool,
}

impl Unsupported {
    /// Takes a value that changes nothing.
    pub(crate) fn accept(&self, value: &str) -> Result<Option<Warning>, ConfigError> {
        if self.honoured.contains(&value) {
            Ok(None)
        } else if self.no_object {
            Ok(Some(Warning::NoObject(self.name.to_owned())))
        } else {
            Err(ConfigError::NotSupportedYet {
                flag: self.name.to_owned(),
            })
        }
    }

    const fn without_object(mut self) -> Self {
        self.no_object = true;
        self
    }
}

const fn flag(name: &'static str) -> Unsupported {
    Unsupported {
        name,
        honoured: &[""],
        no_object: false,
    }
}

/// Flags that are refused with "not supported yet", sorted by area as in etcd's help.
pub(crate) const UNSUPPORTED: &[Unsupported] = &[
    // Member
    flag("experimental-enable-v2v3"),
    // Monitoring and behaviour
    // Levels of the logger that etcd had up to 3.4, by package.
    flag("log-package-levels").without_object(),
];

/// Flags that etcd accepts without a value, warns about and ignores (features of its first releases).
pub(crate) const IGNORED: &[&str] = &[
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "config",
    "force",
    "max-result-buffer",
    "max-retry-attempts",
    "peer-heartbeat-interval",
    "peer-election-timeout",
    "retry-interval",
    "snapshot",
    "test.coverprofile",
    "test.outputdir",
    "v",
    "vv",
];

/// The flags that only Varve has.
pub(crate) fn own() -> impl Iterator<Item = &'static str> {
    let own = DECLARATIONS.iter().filter(|setting| setting.is_varve_only);
    own.map(|setting| setting.name.as_str())
}

pub(crate) fn is_own(flag: &str) -> bool {
    own().any(|own| own == flag)
}

/// Whether etcd removed this setting by 3.7, and therefore ignores it in the environment and in a file.
pub fn is_removed(name: &str) -> bool {
    name.starts_with("experimental-")
        || name.starts_with("proxy")
        || matches!(
            name,
            "debug"
                | "discovery"
                | "discovery-fallback"
                | "discovery-proxy"
                | "enable-v2"
                | "log-output"
                | "log-package-levels"
        )
}

/// It has no flag or key, because command lines and settings are printed.
pub(crate) const ROOT_PASSWORD: &str = "ETCD_ROOT_PASSWORD";

/// Variables that start with `ETCD_` and belong to something else than a flag.
pub(crate) const FOREIGN_VARIABLES: &[&str] =
    &[ROOT_PASSWORD, "ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY"];

/// What the help says of flags that are not as in etcd.
pub(crate) fn differences() -> String {
    let list = |names: Vec<&str>| format!("--{}", names.join(", --"));
    let (moot, missing): (Vec<&Unsupported>, Vec<&Unsupported>) =
        UNSUPPORTED.iter().partition(|flag| flag.no_object);
    let names = |flags: Vec<&Unsupported>| flags.iter().map(|flag| flag.name).collect::<Vec<_>>();
    let moot = [names(moot), IGNORED.to_vec()].concat();
    let mut own: Vec<_> = own().collect();
    own.sort_unstable();
    format!(
        "Differences from etcd:\n\n\
         Varve-only flags, which also apply when --config-file is used: {}.\n\n\
         Not supported, and rejected if the v2 API is enabled: {}.\n\n\
         Accepted but ignored: {}.\n\n\
         Flags that etcd has renamed are also accepted under their old names (--experimental-...).",
        list(own),
        list(names(missing)),
        list(moot),
    )
}

/// The entry of a flag we know but do not honour.
pub(crate) fn unsupported(name: &str) -> Option<&'static Unsupported> {
    UNSUPPORTED.iter().find(|known| known.name == name)
}

/// Whether etcd accepts and ignores this flag.
pub(crate) fn ignored(name: &str) -> bool {
    IGNORED.contains(&name)
}
