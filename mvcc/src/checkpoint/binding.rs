//! How a checkpoint recognizes the history that it was derived from.

use std::hash::{BuildHasher as _, RandomState};

use varve_backend::{Backend, Direction, Stamp, View};

use crate::rebuild::rows_between;
use crate::revision::{Revision, RowKey};
use crate::rows::load;
use crate::schema::KEY;
use crate::varint::{self, Input};

/// Starts each stamp that is a token.
const TOKEN_PREFIX: &[u8] = b"varve-index";

/// Replaces a token when its checkpoint no longer holds.
pub(super) const NO_TOKEN: Stamp = Stamp::from_array([0]);

#[derive(Clone, Debug)]
pub(crate) enum Binding {
    /// A random commit stamp. An engine has it only if it descends from the checkpoint's commit, and if no other program
    /// has written since. `Db` uses this.
    Token(Stamp),
    /// A `Store` uses this, because its stamp belongs to its owner. It has checksums of rows that no compaction up to
    /// the checkpoint's revision removes.
    Rows {
        /// The stamp's random trailer, which proves as much as a token. `None` if the engine does not store it.
        trailer: Option<[u8; 16]>,
        /// Of the newest row up to that revision.
        newest: u32,
        /// Of puts that were live then, spread over all keys.
        samples: Vec<(Revision, u32)>,
    },
}

pub(super) fn is_token(stamp: Option<Stamp>) -> bool {
    stamp.is_some_and(|stamp| stamp.as_bytes().starts_with(TOKEN_PREFIX))
}

pub(super) fn trailer_of(stamp: Option<Stamp>) -> Option<[u8; 16]> {
    stamp?.split_trailer().1
}

/// The trailer of a store that has accepted a compaction at `compacted`, past its checkpoint, and has not started it.
pub(super) fn mark(trailer: [u8; 16], compacted: i64) -> [u8; 16] {
    (i128::from_le_bytes(trailer) ^ i128::from(compacted)).to_le_bytes()
}

pub(super) fn random() -> [u8; 16] {
    let [high, low] = [0, 1].map(|half| u128::from(RandomState::new().hash_one(half)));
    (high << 64 | low).to_le_bytes()
}

/// Commits all writes, and returns a new trailer unless the engine would not store it.
pub(super) fn new_trailer(backend: &Backend) -> varve_backend::Result<Option<[u8; 16]>> {
    let is_stored = || {
        let snapshot = backend.engine().snapshot();
        snapshot.map(|snapshot| trailer_of(snapshot.stamp()).is_some())
    };
    if !is_stored()? {
        backend.begin().set_stamp_trailer(random());
    }
    backend.force_commit()?;
    Ok(is_stored()?.then(random))
}

/// The main revision and the checksum of the newest row up to `until`. Both are 0 if there is no row.
pub(super) fn newest_row(view: &View, until: i64) -> Option<(i64, u32)> {
    let range = rows_between(None, until);
    let mut rows = view.scan(KEY, &range, Direction::Backward).ok()?;
    let Some((key, record)) = rows.next().ok()? else {
        return Some((0, 0));
    };
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&key), &record);
    Some((RowKey::decode(&key).ok()?.revision.main, checksum))
}

fn checksum(view: &View, put: Revision) -> Option<u32> {
    Some(crc32c::crc32c(&load(view, put).ok()?))
}

impl Binding {
    pub(super) fn new_token() -> Self {
        let token = Stamp::new(&[TOKEN_PREFIX, &random()].concat());
        Self::Token(token.expect("it is short enough"))
    }

    pub(super) fn of_rows(
        view: &View,
        revision: i64,
        puts: Vec<Revision>,
        trailer: Option<[u8; 16]>,
    ) -> Option<Self> {
        let samples = puts
            .into_iter()
            .map(|put| Some((put, checksum(view, put)?)));
        Some(Self::Rows {
            trailer,
            newest: newest_row(view, revision)?.1,
            samples: samples.collect::<Option<_>>()?,
        })
    }

    /// Whether a checkpoint of `revision` belongs to the store of `view`, which has `stamp`, has accepted a compaction
    /// at `compacted` and has finished one at `finished`.
    pub(super) fn holds(
        &self,
        revision: i64,
        view: &View,
        stamp: Option<Stamp>,
        (compacted, finished): (i64, i64),
    ) -> bool {
        match self {
            Self::Token(token) => stamp.is_some_and(|stamp| stamp.split_trailer().0 == *token),
            Self::Rows {
                trailer,
                newest,
                samples,
            } => {
                let matches = |(put, expected): &(_, u32)| checksum(view, *put) == Some(*expected);
                let has_trailer = if compacted <= revision {
                    trailer_of(stamp) == *trailer
                } else {
                    // Once it has started, the compaction may remove a tombstone that the checkpoint lacks.
                    let marked = trailer.map(|trailer| mark(trailer, compacted));
                    marked.is_some() && trailer_of(stamp) == marked && finished <= revision
                };
                has_trailer
                    && newest_row(view, revision).is_some_and(|(_, found)| found == *newest)
                    && samples.iter().all(matches)
            }
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Token(token) => {
                varint::put(out, 0);
                varint::put_bytes(out, token.as_bytes());
            }
            Self::Rows {
                trailer,
                newest,
                samples,
            } => {
                varint::put(out, 1);
                varint::put_bytes(out, trailer.as_slice().as_flattened());
                varint::put(out, u64::from(*newest));
                varint::put_len(out, samples.len());
                for (put, checksum) in samples {
                    varint::put(out, put.main.cast_unsigned());
                    varint::put(out, put.sub.cast_unsigned());
                    varint::put(out, u64::from(*checksum));
                }
            }
        }
    }

    pub(super) fn decode(input: &mut Input<'_>) -> Option<Self> {
        let sample = |input: &mut Input<'_>| {
            let put = Revision::new(input.fitting()?, input.fitting()?);
            Some((put, input.fitting()?))
        };
        match input.number()? {
            0 => Stamp::new(input.bytes()?)
                .filter(|token| is_token(Some(*token)))
                .map(Self::Token),
            1 => Some(Self::Rows {
                trailer: match input.bytes()? {
                    [] => None,
                    trailer => Some(trailer.try_into().ok()?),
                },
                newest: input.fitting()?,
                samples: input.list(sample)?,
            }),
            _ => None,
        }
    }
}
