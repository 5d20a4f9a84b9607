//! Replays the logs of a corrupt store, and records a gap for everything that it skips.
use std::collections::BTreeMap;

use bytes::Bytes;
use varve_backend::{Error, Result};

use super::blocks::{Block, Extent, ScannedFile};
use crate::format::block::Kind;
use crate::format::gone;
use crate::format::wire::Reader;
use crate::manifest::Loaded;

/// One step in reading a bucket's appended pairs.
#[derive(Debug)]
pub(super) enum Step {
    Pairs {
        file: u64,
        block: Block,
    },
    /// `bucket` is `None` if any bucket may be affected.
    Gap {
        bucket: Option<u32>,
        error: Error,
    },
}

/// The changes since the manifest's state.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// Existing buckets. A bucket has no name if the record that created it is lost.
    pub(super) names: BTreeMap<u32, Option<Bytes>>,
    /// Overwrites and deletions by bucket. They take precedence over all appended pairs.
    pub(super) overlays: BTreeMap<u32, BTreeMap<Bytes, Option<Bytes>>>,
    pub(super) steps: Vec<Step>,
    /// The previous log and its last complete commit.
    previous: Option<(u64, u32)>,
}

impl Replay {
    pub(super) fn new(loaded: &mut Loaded) -> Self {
        let mut replay = Self::default();
        for bucket in &loaded.state.buckets {
            replay.names.insert(bucket.id, Some(bucket.name.clone()));
        }
        for (bucket, changes) in std::mem::take(&mut loaded.memory) {
            replay.names.entry(bucket).or_default();
            replay
                .overlays
                .insert(bucket, changes.into_iter().collect());
        }
        replay
    }

    pub(super) fn gap(&mut self, error: Error) {
        let bucket = None;
        self.steps.push(Step::Gap { bucket, error });
    }

    /// Applies the next log, and returns the number of its last complete commit.
    pub(super) fn log(&mut self, file: &ScannedFile) -> Result<u32> {
        let head = file
            .head()?
            .map(|head| (head.previous, head.previous_commits));
        match (head, self.previous) {
            (Some(head), Some(previous)) if head != previous => {
                let describe =
                    |(log, commit): (u64, u32)| format!("commit {commit} of log {log:x}");
                let (expected, found) = (describe(head), describe(previous));
                self.gap(file.data.corrupt(0, "preceding commit", expected, found));
            }
            (None, _) => self.gap(file.data.corrupt(0, "first block", "a log header", "none")),
            _ => {}
        }
        self.blocks(file);
        let mut commits = 0;
        if let Some(last) = file.blocks().rfind(|block| block.header.commit > 0) {
            commits = last.header.commit - u32::from(!last.header.is_last);
            if !last.header.is_last {
                let (expected, found) = ("a complete commit", "the end of the data");
                self.gap(file.data.corrupt(last.offset, "commit", expected, found));
            }
        }
        self.previous = Some((file.data.number, commits));
        Ok(commits)
    }

    /// Applies every block of a log or sorted file.
    pub(super) fn blocks(&mut self, file: &ScannedFile) {
        for extent in &file.extents {
            match extent {
                Extent::Invalid(range) => self.gap(file.invalid(range)),
                Extent::Block(block) => {
                    if let Err(error) = self.block(file, block) {
                        let bucket = Some(block.header.bucket).filter(|bucket| *bucket != 0);
                        self.steps.push(Step::Gap { bucket, error });
                    }
                }
            }
        }
    }

    fn block(&mut self, file: &ScannedFile, block: &Block) -> Result<()> {
        let header = block.header;
        if matches!(header.kind, Kind::Pairs | Kind::Loose | Kind::Gone) {
            self.names.entry(header.bucket).or_default();
        }
        match header.kind {
            Kind::Pairs => self.steps.push(Step::Pairs {
                file: file.data.number,
                block: *block,
            }),
            Kind::Loose => {
                let pairs = file.pairs(block)?.into_iter();
                let overlay = self.overlays.entry(header.bucket).or_default();
                overlay.extend(pairs.map(|(key, value)| (key, Some(value))));
            }
            Kind::Gone => {
                let record = file.read(block)?;
                let overlay = self.overlays.entry(header.bucket).or_default();
                let mut keys = gone::Keys::new(record.body(), header.count);
                while let Some(key) = keys.next() {
                    let key = key.map_err(|_| file.malformed(block))?;
                    overlay.insert(Bytes::copy_from_slice(key), None);
                }
            }
            Kind::Buckets => {
                let record = file.read(block)?;
                let mut body = Reader::new(record.body());
                for _ in 0..header.count {
                    let change = body.u32().zip(body.counted());
                    match change.ok_or_else(|| file.malformed(block))? {
                        (id, []) => self.names.remove(&id),
                        (id, name) => self.names.insert(id, Some(Bytes::copy_from_slice(name))),
                    };
                }
            }
            Kind::Head | Kind::Index | Kind::State | Kind::Dead | Kind::Dictionary => {}
        }
        Ok(())
    }
}
