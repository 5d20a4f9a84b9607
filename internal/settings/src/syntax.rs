//! The syntaxes of values, on the command line and in a configuration file.

use std::time::Duration;

use varve_syntax::{
    Url, parse_bool, parse_count, parse_days, parse_duration, parse_int, parse_uint,
};

use crate::choices::ConsoleMode;
use crate::pairs::{Pairs, parse_quotas, parse_rates};
use crate::size::parse_signed_bytes;

/// The type of a value in a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Texts,
    Bool,
    /// Not negative.
    Count,
    Number,
    /// A duration.
    Nanoseconds,
    /// A duration of one of Varve's own settings: text with a unit, such as `7d`.
    Duration,
    /// Text such as `100MiB`, or a number of bytes.
    Size,
    /// A boolean, or the name of a mode.
    Mode,
    /// Keys of its own.
    Block,
}

type Parser<T> = fn(&str) -> Result<T, String>;

pub(crate) struct Syntax<T> {
    /// The placeholder in the help.
    pub name: &'static str,
    pub kind: Kind,
    parse: Parser<T>,
    /// Converts a valid value, where Varve accepts more than etcd does.
    for_etcd: fn(&str) -> String,
    /// Combines the values of a repeated flag. Without it, the last value wins.
    pub merge: Option<fn(&mut T, T)>,
}

impl<T: Clone> Syntax<T> {
    /// Returns the value in etcd's syntax.
    pub(crate) fn store(&self, given: &mut Option<T>, text: &str) -> Result<String, String> {
        let value = (self.parse)(text)?;
        match (given.as_mut(), self.merge) {
            (Some(earlier), Some(merge)) => merge(earlier, value),
            _ => *given = Some(value),
        }
        Ok((self.for_etcd)(text))
    }

    pub(crate) fn given_or(&self, given: Option<&T>, default: &str) -> T {
        given
            .cloned()
            .unwrap_or_else(|| (self.parse)(default).expect("a test parses every default"))
    }
}

pub(crate) const BOOL: Syntax<bool> = syntax("BOOL", Kind::Bool, parse_bool);
pub(crate) const INT: Syntax<i64> = syntax("N", Kind::Number, parse_int);
/// A count that etcd stores in a signed integer.
pub(crate) const COUNT: Syntax<usize> = Syntax {
    for_etcd: non_negative,
    ..syntax("N", Kind::Number, parse_count)
};
pub(crate) const FILE_COUNT: Syntax<usize> = syntax("N", Kind::Count, parse_file_count);
pub(crate) const DURATION: Syntax<Duration> = Syntax {
    for_etcd: non_negative,
    ..syntax("DURATION", Kind::Nanoseconds, parse_duration)
};
/// A duration that also accepts the unit `d`.
pub(crate) const DAYS: Syntax<Duration> = syntax("DURATION", Kind::Duration, parse_days);
pub(crate) const MIN_AGE: Syntax<Duration> = syntax("MIN_AGE", Kind::Duration, parse_min_age);
pub(crate) const URLS: Syntax<Vec<Url>> = parsed("URLS", Url::parse_list);
pub(crate) const CONSOLE_MODE: Syntax<ConsoleMode> =
    syntax("MODE", Kind::Mode, ConsoleMode::from_flag);
pub(crate) const RATES: Syntax<Pairs<u32>> = repeatable("USER=PER_SECOND,...", parse_rates);
pub(crate) const QUOTAS: Syntax<Pairs<u64>> = repeatable("PREFIX=SIZE,...", parse_quotas);

const fn syntax<T>(name: &'static str, kind: Kind, parse: Parser<T>) -> Syntax<T> {
    Syntax {
        name,
        kind,
        parse,
        for_etcd: str::to_owned,
        merge: None,
    }
}

const fn repeatable<T>(name: &'static str, parse: Parser<Vec<T>>) -> Syntax<Vec<T>> {
    Syntax {
        merge: Some(Vec::extend),
        ..syntax(name, Kind::Texts, parse)
    }
}

/// A string with its own parser.
pub(crate) const fn parsed<T>(name: &'static str, parse: Parser<T>) -> Syntax<T> {
    syntax(name, Kind::Text, parse)
}

pub(crate) fn text<T: From<String>>(name: &'static str) -> Syntax<T> {
    parsed(name, |text| Ok(text.to_owned().into()))
}

/// Comma-separated in a flag, and a list in a file.
pub(crate) fn list(name: &'static str) -> Syntax<String> {
    Syntax {
        kind: Kind::Texts,
        ..comma_separated(name)
    }
}

/// Comma-separated in a file too.
pub(crate) fn comma_separated(name: &'static str) -> Syntax<String> {
    Syntax {
        for_etcd: |list| items(list).collect::<Vec<_>>().join(","),
        ..text(name)
    }
}

/// The items of a comma-separated list, without spaces around them and without empty ones.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

pub(crate) fn uint<T: TryFrom<u64>>(name: &'static str) -> Syntax<T> {
    syntax(name, Kind::Count, parse_uint)
}

pub(crate) fn size<T>(parse: Parser<T>) -> Syntax<T> {
    Syntax {
        for_etcd: |text| {
            parse_signed_bytes(text).map_or_else(|_| text.to_owned(), |bytes| bytes.to_string())
        },
        ..syntax("SIZE", Kind::Size, parse)
    }
}

/// Varve reads a negative count or duration as zero, whereas etcd may fail on it.
fn non_negative(text: &str) -> String {
    if text.starts_with('-') { "0" } else { text }.to_owned()
}

fn parse_file_count(text: &str) -> Result<usize, String> {
    match parse_uint(text)? {
        0 => Err("at least 1 rotated file must be kept".to_owned()),
        count => Ok(count),
    }
}

fn parse_min_age(text: &str) -> Result<Duration, String> {
    Some(parse_days(text)?)
        .filter(|age| !age.is_zero())
        .ok_or_else(|| {
            "the minimum age must be greater than 0; omit the flag to disable it".to_owned()
        })
}
