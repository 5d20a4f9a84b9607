//! Object names. They describe the contents, so a listing is enough to plan a restore.
use std::fmt;

use super::position::{Position, UNKNOWN};
use crate::clock::Timestamp;

const ENCRYPTED_SUFFIX: &str = ".age";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// A database snapshot.
    Base,
    /// The state that belongs to a base but is not in the database.
    State,
    /// A segment of entries.
    Log,
    /// Version 1: the member had applied no later entry at this time.
    Idle,
    /// The manifest. A quorum confirmed that no later entry was committed at this time.
    Heartbeat,
}

impl Kind {
    const fn affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Base => ("base", ".db"),
            Self::State => ("state", ".json"),
            Self::Log => ("log", ".log"),
            Self::Idle => ("idle", ".mark"),
            Self::Heartbeat => ("head", ".json"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) kind: Kind,
    /// A segment's first index. Bases and heartbeats have a sequence number here.
    pub(crate) first: u64,
    pub(crate) end: Position,
    pub(crate) time_ms: u64,
    pub(crate) clock_steps: u64,
    /// The fingerprint of the entry before a segment.
    pub(crate) previous: u64,
    pub(crate) is_v1: bool,
    pub(crate) is_encrypted: bool,
}

impl Name {
    pub(crate) fn new(kind: Kind, first: u64, end: Position, time: Timestamp) -> Self {
        Self {
            kind,
            first,
            end,
            time_ms: time.wall_ms,
            clock_steps: time.clock_steps,
            previous: UNKNOWN,
            is_v1: false,
            is_encrypted: false,
        }
    }

    /// Returns `None` for a foreign file.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.').next()?.split('-');
        let prefix = parts.next()?;
        let kinds = [
            Kind::Base,
            Kind::State,
            Kind::Log,
            Kind::Idle,
            Kind::Heartbeat,
        ];
        let kind = kinds.into_iter().find(|kind| kind.affixes().0 == prefix)?;
        let mut numbers: Vec<u64> = parts
            .map(|digits| u64::from_str_radix(digits, 16).ok())
            .collect::<Option<_>>()?;
        let is_v1 = numbers.len() == 4;
        numbers.resize(8, 0);
        let [
            first,
            index,
            revision,
            time_ms,
            term,
            clock_steps,
            previous,
            fingerprint,
        ] = numbers.try_into().ok()?;
        let name = Self {
            kind,
            first,
            end: Position {
                index,
                term,
                revision: revision.try_into().ok()?,
                fingerprint,
            },
            time_ms,
            clock_steps,
            previous,
            is_v1,
            is_encrypted: text.ends_with(ENCRYPTED_SUFFIX),
        };
        let is_valid = index < u64::MAX && (kind != Kind::Log || (1..=index).contains(&first));
        (is_valid && name.to_string() == text).then_some(name)
    }

    pub(crate) fn contains(&self, index: u64) -> bool {
        (self.first..=self.end.index).contains(&index)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ((prefix, suffix), end) = (self.kind.affixes(), self.end);
        let numbers = [
            self.first,
            end.index,
            end.revision.cast_unsigned(),
            self.time_ms,
            end.term,
            self.clock_steps,
            self.previous,
            end.fingerprint,
        ];
        f.write_str(prefix)?;
        for number in &numbers[..if self.is_v1 { 4 } else { 8 }] {
            write!(f, "-{number:016x}")?;
        }
        f.write_str(suffix)?;
        f.write_str(if self.is_encrypted {
            ENCRYPTED_SUFFIX
        } else {
            ""
        })
    }
}

/// Every timeline's name ends with 16 hexadecimal digits: a random number, or the member ID in version 1.
pub(crate) fn hex_suffix(name: &str) -> Option<u64> {
    let (_, digits) = name
        .split_once('-')
        .filter(|(_, digits)| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}
