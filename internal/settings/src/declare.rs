//! Derives a setting's flag, variable, file key, default and help from its declaration.
//!
//! ```text
//! "Help heading" {
//!     /// Help text
//!     field_name: Type = "default", SYNTAX, modifier(), ...;
//! }
//! ```
//!
//! This declares `--field-name`, `ETCD_FIELD_NAME` and the key `field-name`. The field `Flags::field_name` holds the
//! given value. If there is a default, the method of that name falls back to it, and the help shows it. `syntax.rs`
//! has the syntaxes, and the modifiers are methods of [`Declaration`].

use crate::syntax::{Kind, Syntax};

/// One setting, independent of its Rust type.
#[derive(Debug)]
pub struct Declaration {
    /// The flag, without dashes.
    pub name: String,
    /// Its path in a configuration file, with dots between the blocks.
    pub key: Option<String>,
    /// A deprecated name of the flag.
    pub alias: Option<String>,
    pub alias_key: Option<String>,
    pub default: Option<&'static str>,
    pub kind: Kind,
    pub value_name: &'static str,
    pub has_flag: bool,
    pub is_varve_only: bool,
    pub(crate) heading: &'static str,
    pub(crate) help: String,
    pub(crate) is_repeatable: bool,
    pub(crate) is_hidden: bool,
    pub(crate) applies_with_file: bool,
    pub(crate) empty_key_is_default: bool,
    pub(crate) empty_is_a_value: bool,
}

impl Declaration {
    pub(crate) fn new<T>(
        field: &str,
        heading: &'static str,
        help: &str,
        syntax: &Syntax<T>,
    ) -> Self {
        let name = field.replace('_', "-");
        Self {
            key: Some(name.clone()),
            name,
            alias: None,
            alias_key: None,
            default: None,
            kind: syntax.kind,
            value_name: syntax.name,
            has_flag: true,
            is_varve_only: false,
            heading,
            help: help.trim().to_owned(),
            is_repeatable: syntax.merge.is_some(),
            is_hidden: false,
            applies_with_file: false,
            empty_key_is_default: false,
            empty_is_a_value: false,
        }
    }

    /// Appends the default to the help, unless the help describes it.
    pub(crate) fn with_default(mut self, default: &'static str) -> Self {
        if !self.help.contains("(default") {
            self.help = format!("{} (default {default})", self.help);
        }
        self.default = Some(default);
        self
    }

    /// etcd does not have this setting, so a file has the flag's syntax for durations, and either syntax for lists.
    pub(crate) fn varve_only(mut self) -> Self {
        if self.kind == Kind::Nanoseconds {
            self.kind = Kind::Duration;
        } else if self.value_name == "URLS" {
            self.kind = Kind::Texts;
        }
        self.is_varve_only = true;
        self.applies_with_file()
    }

    /// The flag and the key used to have the prefix `experimental-`.
    pub(crate) fn was_experimental(self) -> Self {
        let alias = format!("experimental-{}", self.name);
        self.alias(&alias)
    }

    pub(crate) fn alias(mut self, name: &str) -> Self {
        self.alias = Some(name.to_owned());
        self.alias_key(Some(name))
    }

    pub(crate) fn alias_key(mut self, key: Option<&str>) -> Self {
        self.alias_key = key.map(str::to_owned);
        self
    }

    pub(crate) fn key(mut self, key: &str) -> Self {
        self.key = Some(key.to_owned());
        self
    }

    pub(crate) fn no_key(mut self) -> Self {
        self.key = None;
        self
    }

    /// Only a file can set this.
    pub(crate) fn no_flag(mut self) -> Self {
        self.has_flag = false;
        self
    }

    pub(crate) fn hidden(mut self) -> Self {
        self.is_hidden = true;
        self
    }

    /// `--config-file` does not disable the flag.
    pub(crate) fn applies_with_file(mut self) -> Self {
        self.applies_with_file = true;
        self
    }

    /// An empty or zero value in a file leaves the default.
    pub(crate) fn empty_key_is_default(mut self) -> Self {
        self.empty_key_is_default = true;
        self
    }

    /// An empty value has another effect than the default, so the flags for a rollback keep it.
    pub(crate) fn empty_is_a_value(mut self) -> Self {
        self.empty_is_a_value = true;
        self
    }
}

macro_rules! settings {
    ($($heading:literal {$(
        $(#[doc = $help:literal])+
        $field:ident: $type:ty $(= $default:literal)?, $syntax:expr $(, $modifier:ident $arguments:tt)*;
    )*})*) => {
        /// Every setting.
        pub static DECLARATIONS: std::sync::LazyLock<Vec<$crate::declare::Declaration>> = std::sync::LazyLock::new(|| {
            let declarations: &[fn() -> $crate::declare::Declaration] = &[$($(|| {
                $crate::declare::Declaration::new::<$type>(stringify!($field), $heading, concat!($($help),+), &$syntax)
                    $(.with_default($default))?
                    $(.$modifier $arguments)*
            },)*)*];
            declarations.iter().map(|declare| declare()).collect()
        });

        /// The given value of each setting. A method with a field's name also applies the default.
        #[derive(Debug, Default)]
        pub struct Flags {
            $($(pub $field: Option<$type>,)*)*
            /// Names of the settings that came from a variable or a file. Unlike flags, these can outlive the etcd
            /// release that read them, because etcd ignores unknown variables and keys.
            pub inherited: std::collections::BTreeSet<String>,
            /// Names of the settings that a shorthand such as `--certs-dir` has filled in.
            pub implied: std::collections::BTreeSet<String>,
            /// The protections that the sources ask for, whether or not these fields have them.
            pub requests: Vec<$crate::request::Request>,
            /// Whether the settings came from a configuration file.
            pub from_file: bool,
            /// Names of the flags on the command line that override the file's keys.
            pub overrides: Vec<String>,
            /// The error for an unsupported v2 option. It only applies if the v2 API is enabled.
            pub unsupported: Option<$crate::error::ConfigError>,
            /// The same settings as text, for a rollback.
            pub applied: $crate::applied::Applied,
        }

        impl Flags {
            /// Parses `text` as the value of the flag `name`.
            pub fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
                let for_etcd = match name.replace('-', "_").as_str() {
                    $($(stringify!($field) => $syntax.store(&mut self.$field, text),)*)*
                    _ => Err(format!("unknown setting {name}")),
                }?;
                self.applied.insert(name, for_etcd);
                Ok(())
            }

            /// Drops a value that has no effect. etcd might apply or reject it, so a rollback omits it too.
            pub fn unset(&mut self, name: &str) {
                match name.replace('-', "_").as_str() {
                    $($(stringify!($field) => self.$field = None,)*)*
                    _ => unreachable!("unknown setting {name}"),
                }
                self.applied.remove(name);
            }

            /// Unsets a setting, and returns the warning about it.
            #[must_use]
            pub fn ignore(&mut self, name: &str, reason: &str) -> $crate::Warning {
                self.unset(name);
                let dashes = if self.inherited.contains(name) { "" } else { "--" };
                $crate::Warning::skipped(&format!("{dashes}{name}"), reason)
            }

            $($($(
                pub fn $field(&self) -> $type {
                    $syntax.given_or(self.$field.as_ref(), $default)
                }
            )?)*)*
        }
    };
}
pub(crate) use settings;
