//! The requirement of password authentication. Refusing to start would keep anyone from enabling it, so a member waits.

use std::path::PathBuf;
use std::{fmt, io};

use varve_client::Secret;

use crate::environment::require_utf8;
use crate::flags::Flags;
use crate::known::ROOT_PASSWORD;
use crate::request::{Protection, Request, Source};

pub(super) const FILE: &str = "root-password-file";

/// A setting that keeps a member from serving keys while authentication is disabled. It displays as that refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequiredAuth {
    setting: String,
    password: Option<Password>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Password {
    File(PathBuf),
    Value(Secret<String>),
}

/// Removes the line ending that a file, or a variable that was filled from one, has after the password.
pub(super) fn trim(password: &str) -> &str {
    password.trim_end_matches(['\r', '\n'])
}

impl Request {
    fn is_root_password(&self) -> bool {
        matches!(&self.source, Source::Variable(name) if name == ROOT_PASSWORD)
    }
}

impl RequiredAuth {
    /// Any name that asks for passwords counts, even if the root password is not given.
    pub fn of(flags: &Flags) -> Option<Self> {
        if let Some(path) = flags.root_password_file.as_ref() {
            return Some(Self {
                setting: flags.spell(FILE),
                password: Some(Password::File(path.into())),
            });
        }
        let has_password = |request: &&Request| {
            request.is_root_password()
                && !request.is_blank()
                && require_utf8(ROOT_PASSWORD, &request.value).is_ok()
        };
        let asks = |request: &&Request| request.subject.protection() == Some(Protection::Passwords);
        let given = flags.requests.iter().find(has_password);
        let request = given.or_else(|| flags.requests.iter().find(asks))?;
        let (Source::Flag(name) | Source::Variable(name) | Source::Key(name)) = &request.source;
        Some(Self {
            setting: name.clone(),
            password: given.map(|request| Password::Value(trim(&request.value).to_owned().into())),
        })
    }

    /// The flag, variable or key, as the operator has written it.
    pub fn setting(&self) -> &str {
        &self.setting
    }

    /// Whether the setting also gives the root password.
    pub fn has_password(&self) -> bool {
        self.password.is_some()
    }

    /// Reads the file on each call, so a cluster that has authentication does not need it. The result is never empty.
    pub fn root_password(&self) -> io::Result<Option<Secret<String>>> {
        let password = match &self.password {
            None => return Ok(None),
            Some(Password::Value(password)) => return Ok(Some(password.clone())),
            Some(Password::File(path)) => std::fs::read_to_string(path)?,
        };
        match trim(&password) {
            "" => Err(io::Error::other("the file is empty")),
            password => Ok(Some(password.to_owned().into())),
        }
    }
}

impl fmt::Display for RequiredAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = match self.password {
            Some(_) => "",
            None => "restart it with --root-password-file, then ",
        };
        write!(
            f,
            "this member serves no keys until authentication is enabled, because of {}: {first}run \
             `varvectl auth enable --root-password-file FILE` with the member's root password, or remove the setting",
            self.setting
        )
    }
}
