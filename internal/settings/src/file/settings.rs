//! From the keys of a configuration file to the flags they stand for.
//!
//! Source: the fields of `Config`, `configJSON` and `securityConfig` in etcd's `server/embed/config.go`, releases 3.4 to
//! 3.7. Go reads a value only into a field of its type: `name: 5` is an error, and a duration is a number of
//! nanoseconds. It takes keys in any case and passes over those it does not know.

use std::collections::BTreeMap;

use super::yaml::{self, Value};
use crate::flags::DECLARATIONS;
use crate::known;
use crate::spelling::{letters, typos};
use crate::syntax::Kind::{self, Block, Bool, Count, Nanoseconds, Number, Text, Texts};

/// One value of the file, as the flag of that name takes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The key, behind those of the blocks around it.
    pub key: String,
    /// Name of the flag, without dashes.
    pub flag: &'static str,
    /// Its value.
    pub value: String,
}

/// What a file says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The last of a name counts.
    pub known: Vec<Setting>,
    /// Keys that nothing reads.
    pub unknown: Vec<String>,
    /// Keys that etcd has removed and whose value has the wrong type, each with the reason.
    pub stale: Vec<(String, String)>,
}

/// Reads a file's text.
///
/// # Errors
/// What is wrong, and with which key.
pub fn read(text: &str) -> Result<Settings, String> {
    let mut settings = Settings::default();
    match yaml::parse(text)? {
        Value::Null => {}
        Value::Map(entries) => settings.take("", entries)?,
        other => return Err(format!("expected a mapping, found {}", name(&other))),
    }
    Ok(settings)
}

/// Every value in the file with the dotted path of its key, including those that [`read`] skips or replaces.
/// A template's values appear only where its aliases put them.
pub fn all_keys(text: &str) -> Vec<(String, String)> {
    let mut keys = Vec::new();
    let (documents, aliased) = yaml::documents(text);
    for document in &documents {
        flatten("", document, &mut keys);
    }
    for template in aliased.iter().filter(|path| is_template(path)) {
        let inside = format!("{template}.");
        keys.retain(|(path, _)| path != template && !path.starts_with(&inside));
    }
    keys
}

/// Whether the key of an anchor only holds it. One that names a side or resembles a setting asks for something itself.
fn is_template(path: &str) -> bool {
    let top_level = |path: &str| letters(path.split('.').next().unwrap_or(path));
    let (name, top) = (letters(path), top_level(path));
    let mut keys = DECLARATIONS.iter().filter_map(|it| it.key.as_deref());
    !name.contains("client")
        && !name.contains("peer")
        && keys.all(|key| typos(&top, &top_level(key)).is_none())
}

fn flatten(path: &str, value: &Value, keys: &mut Vec<(String, String)>) {
    let text = match value {
        Value::Map(entries) => {
            let dot = if path.is_empty() { "" } else { "." };
            for (key, value) in entries {
                flatten(&format!("{path}{dot}{key}"), value, keys);
            }
            return;
        }
        Value::List(values) => match Texts.read(value) {
            Ok(list) => list,
            Err(_) => {
                for value in values {
                    flatten(path, value, keys);
                }
                return;
            }
        },
        Value::Null => String::new(),
        Value::Bool(value) => value.to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Fraction(text) | Value::Text(text) => text.clone(),
    };
    keys.push((path.to_owned(), text));
}

impl Settings {
    /// Takes the entries of a block.
    fn take(&mut self, block: &str, entries: Vec<(String, Value)>) -> Result<(), String> {
        // etcd converts the mapping to JSON first. That keeps only the last value of a key, even an empty one or a whole
        // block, and sorts the keys, which decides between spellings that differ in case.
        // Varve's own keys keep every value, because some can be repeated.
        let is_etcds = |key: &str| {
            field(&format!("{block}{key}")).is_some_and(|(flag, _)| !known::is_own(flag))
        };
        let (etcds, others): (Vec<_>, Vec<_>) =
            entries.into_iter().partition(|(key, _)| is_etcds(key));
        for (key, value) in others.into_iter().chain(BTreeMap::from_iter(etcds)) {
            let key = format!("{block}{key}");
            let Some((flag, kind)) = field(&key) else {
                self.unknown.push(key);
                continue;
            };
            let value = match (kind, value) {
                // The caller warns about this one.
                (_, Value::Null) if flag == "join" => String::new(),
                // It leaves the default.
                (_, Value::Null) => continue,
                (Block, Value::Map(entries)) => {
                    self.take(&format!("{key}."), entries)?;
                    continue;
                }
                // Older releases accept a single name here.
                (Texts, Value::Text(name)) if flag.contains("-allowed-") => name,
                (Texts, Value::Text(list)) if known::is_own(flag) => list,
                (Text, Value::Fraction(text)) if known::is_own(flag) => text,
                (Text, Value::Integer(number)) if known::is_own(flag) => number.to_string(),
                (Kind::Duration, Value::Integer(0)) => "0".to_owned(),
                (Kind::Duration, Value::Integer(number)) => {
                    return Err(format!(
                        "{key}: {number} has no unit; add one, as in {number}s or {number}h, or remove the key to use the default"
                    ));
                }
                (_, value) => match kind.read(&value) {
                    Ok(value) => value,
                    Err(what) if known::is_removed(flag) => {
                        self.stale
                            .push((key, format!("expected {}, found {what}", kind.name())));
                        continue;
                    }
                    Err(what) => {
                        return Err(format!("{key} must be {}, found {what}", kind.name()));
                    }
                },
            };
            self.known.push(Setting { key, flag, value });
        }
        Ok(())
    }
}

/// The flag of a key, and its type.
fn field(key: &str) -> Option<(&'static str, Kind)> {
    let mut keys = DECLARATIONS
        .iter()
        .flat_map(|setting| {
            let alias = setting.alias_key.as_deref().zip(setting.alias.as_deref());
            let current = setting
                .key
                .as_deref()
                .map(|key| (key, setting.name.as_str()));
            current
                .into_iter()
                .chain(alias)
                .map(|(key, flag)| (key, flag, setting.kind))
        })
        .chain(
            known::UNSUPPORTED
                .iter()
                .map(|flag| (flag.name, flag.name, Text)),
        );
    keys.find_map(|(path, flag, kind)| {
        let (start, rest) = path.split_at_checked(key.len())?;
        match rest.chars().next() {
            _ if !start.eq_ignore_ascii_case(key) => None,
            None => Some((flag, kind)),
            Some('.') => Some((start, Block)),
            Some(_) => None,
        }
    })
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Text => "a string (quote values that look like numbers or booleans)",
            Texts => "a list of strings",
            Bool => "true or false",
            Count => "a non-negative integer",
            Number => "an integer",
            Nanoseconds => "an integer number of nanoseconds",
            Self::Duration => "a duration such as 5s",
            Self::Size => "a size such as 100MiB",
            Self::Mode => "true, false or the name of a mode",
            Block => "a mapping",
        }
    }

    /// The value as its flag takes it; otherwise what it is instead.
    fn read(self, value: &Value) -> Result<String, String> {
        let fits = |number: i128| match self {
            Count => u64::try_from(number).is_ok(),
            // The flag checks its own range.
            Self::Size => true,
            _ => i64::try_from(number).is_ok(),
        };
        match (self, value) {
            (Text | Self::Duration | Self::Size | Self::Mode, Value::Text(text)) => {
                Ok(text.clone())
            }
            (Bool | Self::Mode, Value::Bool(value)) => Ok(value.to_string()),
            (Count | Number | Self::Size, Value::Integer(number)) if fits(*number) => {
                Ok(number.to_string())
            }
            (Nanoseconds, Value::Integer(number)) if fits(*number) => Ok(format!("{number}ns")),
            (Texts, Value::List(values)) => {
                let texts = values.iter().filter(|value| **value != Value::Null);
                let texts: Result<Vec<_>, _> = texts.map(|value| Text.read(value)).collect();
                Ok(texts?.join(","))
            }
            // It may be a password.
            (Text, other) => Err(name(other).to_owned()),
            (_, Value::Integer(number)) => Err(number.to_string()),
            (_, Value::Fraction(number)) => Err(number.clone()),
            (_, other) => Err(name(other).to_owned()),
        }
    }
}

fn name(value: &Value) -> &'static str {
    match value {
        Value::Null => "nothing",
        Value::Bool(_) => "a boolean",
        Value::Integer(_) | Value::Fraction(_) => "a number",
        Value::Text(_) => "a string",
        Value::List(_) => "a list",
        Value::Map(_) => "a mapping",
    }
}

#[cfg(test)]
mod tests;
