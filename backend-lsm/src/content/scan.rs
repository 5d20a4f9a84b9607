//! A range scan over one bucket: its runs and what is in memory, as one row.
//!
//! # Invariants
//! 1. No key is alive in two places (`content.rs`), so the nearest key of all sources is the next one.
use std::cmp::Ordering;

use bytes::Bytes;
use varve_backend::{Direction, KeyRange, Result, Scan};

use crate::content::cursor::Cursor;
use crate::content::memory::MemoryCursor;
use crate::content::{Content, live_twice};

enum Source<'a> {
    Run(Cursor<'a>),
    Memory(MemoryCursor<'a>),
}

impl Source<'_> {
    fn key(&self) -> Result<Option<&[u8]>> {
        match self {
            Self::Run(cursor) => cursor.key(),
            Self::Memory(cursor) => Ok(cursor.current().map(|(key, _)| &key[..])),
        }
    }

    fn pair(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        match self {
            Self::Run(cursor) => cursor.pair(),
            Self::Memory(cursor) => Ok(cursor.current().map(|(k, v)| (&k[..], &v[..]))),
        }
    }

    fn keep(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        match self {
            Self::Run(cursor) => cursor.keep(),
            Self::Memory(cursor) => Ok(cursor.current().map(|(k, v)| (k.clone(), v.clone()))),
        }
    }

    fn advance(&mut self) -> Result<()> {
        match self {
            Self::Run(cursor) => cursor.advance(),
            Self::Memory(cursor) => {
                cursor.advance();
                Ok(())
            }
        }
    }
}

/// A scan of nothing.
pub(crate) struct NoScan;

impl Scan for NoScan {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        Ok(None)
    }
}

pub(crate) struct LsmScan<'a> {
    sources: Vec<Source<'a>>,
    range: KeyRange,
    direction: Direction,
}

impl<'a> LsmScan<'a> {
    pub(crate) fn new(
        content: &'a Content,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Self> {
        let mut sources = Vec::with_capacity(1);
        if !range.is_empty() {
            for run in content.runs().filter(|run| !run.is_empty()) {
                sources.push(Source::Run(Cursor::new(run, range, direction)?));
            }
            if !content.memory.is_empty() {
                sources.push(Source::Memory(content.memory.pairs(range, direction)));
            }
        }
        Ok(Self {
            sources,
            range: range.clone(),
            direction,
        })
    }

    /// The source whose pair comes next.
    fn nearest(&self) -> Result<Option<usize>> {
        let mut nearest: Option<(usize, &[u8])> = None;
        for (at, source) in self.sources.iter().enumerate() {
            let Some(key) = source.key()? else {
                continue;
            };
            let is_nearer = match nearest.map(|(_, other)| key.cmp(other)) {
                None => true,
                Some(Ordering::Equal) => return Err(live_twice(key)),
                Some(order) => order.is_lt() == (self.direction == Direction::Forward),
            };
            if is_nearer {
                nearest = Some((at, key));
            }
        }
        let is_inside = |key: &[u8]| match self.direction {
            Direction::Forward => self.range.end.as_ref().is_none_or(|end| *key < end[..]),
            Direction::Backward => *key >= self.range.start[..],
        };
        Ok(nearest.filter(|(_, key)| is_inside(key)).map(|(at, _)| at))
    }

    /// Shows the pairs where they lie until `visitor` has enough.
    pub(crate) fn visit(mut self, visitor: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<()> {
        while let Some(at) = self.nearest()? {
            let Some(source) = self.sources.get_mut(at) else {
                break;
            };
            if let Some((key, value)) = source.pair()?
                && !visitor(key, value)
            {
                break;
            }
            source.advance()?;
        }
        Ok(())
    }
}

impl Scan for LsmScan<'_> {
    fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let next = self.nearest().and_then(|at| {
            let Some(source) = at.and_then(|at| self.sources.get_mut(at)) else {
                return Ok(None);
            };
            let pair = source.keep()?;
            source.advance()?;
            Ok(pair)
        });
        if !matches!(next, Ok(Some(_))) {
            // It is over, also after an error.
            self.sources.clear();
        }
        next
    }
}
