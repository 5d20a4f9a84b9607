//! The real names that turn on a protection, and which of them a name is at most one typo from.
//!
//! This needs no word list, and does not depend on the value or on the other settings.

use std::sync::LazyLock;

use crate::argv::variable_of;
use crate::flags::DECLARATIONS;
use crate::known::ROOT_PASSWORD;
use crate::request::{PROTECTIONS, is_protection};
use crate::spelling::{is_within, letters};

/// Bitnami's image exports this, by default as `no`. It starts without a root password only if this is `yes`.
pub(super) const ALLOW_NONE: &str = "ALLOW_NONE_AUTHENTICATION";

/// Bitnami's image also reads these from the file that the variable with the suffix `_FILE` names.
const IN_FILES: [&str; 8] = [
    "auto-tls",
    "cert-file",
    "client-cert-auth",
    "key-file",
    "listen-client-urls",
    "listen-peer-urls",
    "peer-auto-tls",
    "trusted-ca-file",
];

/// Start scripts for etcd have this real name, which is one letter from `ETCD_CERTS_DIR`.
pub(super) const SCRIPTS_CERT_DIR: &str = "etcdcertdir";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Setting(&'static str),
    RootPassword,
    AllowNone,
}

#[derive(Debug)]
pub(super) struct Name {
    pub(super) text: String,
    letters: String,
    pub(super) meaning: Meaning,
    /// The real value is in the file that this one names.
    pub(super) is_indirect: bool,
}

impl Name {
    fn new(text: String, meaning: Meaning) -> Self {
        Self {
            letters: letters(&text),
            text,
            meaning,
            is_indirect: false,
        }
    }

    fn indirect(&self) -> Self {
        Self {
            is_indirect: true,
            ..Self::new(format!("{}_FILE", self.text), self.meaning)
        }
    }
}

pub(super) static VARIABLES: LazyLock<Vec<Name>> = LazyLock::new(|| {
    let of_setting = |&name: &&'static str| Name::new(variable_of(name), Meaning::Setting(name));
    let allow_none = Name::new(ALLOW_NONE.to_owned(), Meaning::AllowNone);
    let mut names: Vec<_> = PROTECTIONS.iter().map(of_setting).collect();
    names.extend(IN_FILES.iter().map(|name| of_setting(name).indirect()));
    names.extend([
        Name::new(ROOT_PASSWORD.to_owned(), Meaning::RootPassword),
        allow_none.indirect(),
        allow_none,
    ]);
    names
});

pub(super) static KEYS: LazyLock<Vec<Name>> = LazyLock::new(|| {
    let settings = DECLARATIONS.iter().filter(|it| is_protection(&it.name));
    settings
        .filter_map(|it| Some(Name::new(it.key.clone()?, Meaning::Setting(&it.name))))
        .collect()
});

/// Each of `names` that is at most one typo from `typed`. Case and separators do not count.
pub(super) fn close(names: &'static [Name], typed: &str) -> impl Iterator<Item = &'static Name> {
    let typed = letters(typed);
    let names = if typed == SCRIPTS_CERT_DIR {
        &[]
    } else {
        names
    };
    let names = names.iter();
    names.filter(move |name| is_within(typed.as_bytes(), name.letters.as_bytes(), 1))
}
