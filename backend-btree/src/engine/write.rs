//! Putting a commit on disk.
use std::sync::atomic::Ordering;

use varve_backend::bbolt::{META_LEN, Meta, NO_FREELIST};
use varve_backend::{Batch, ErrorKind, Result, Stamp};

use super::{BtreeEngine, Writer};
use crate::checksums::RunChecksum;
use crate::checksums::file::{ChecksumFile, Commit, LogRef, Previous};
use crate::checksums::space::Summary;
use crate::commit::Tx;
use crate::freelist::Run;
use crate::live::LivePages;
use crate::options::Checksums;
use crate::out::{Out, Target, is_storage_full};
use crate::page::Pages;
use crate::readers::State;
use crate::rewrites::Rewrites;
use crate::single_child;
use crate::slack::SlackChange;

/// What a commit writes.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) batch: &'a Batch,
    pub(super) rewrites: &'a Rewrites,
    /// Writes a meta page even if nothing changes.
    pub(super) is_forced: bool,
    /// Set by `reclaim`: the commit does not grow the file beyond this many pages, and a full disk is not an error.
    pub(super) page_limit: Option<u64>,
}

pub(super) enum Outcome {
    Committed {
        slack: SlackChange,
        written_pages: u64,
    },
    Unchanged,
    /// There is no space for the rewrites. Nothing is committed, and the engine stays usable.
    NoSpace,
}

impl BtreeEngine {
    /// Commits a batch, together with a bounded number of moved and repacked nodes. Also merges the branches with a single
    /// child that opening has found.
    pub(super) fn commit_batch(&self, writer: &mut Writer, batch: &Batch) -> Result<()> {
        self.read_space(writer)?;
        let state = self.registry.newest();
        let mut rewrites = self.pick_moves(&state, writer);
        self.release_pages(writer);
        let pages = (writer.live.count(), writer.free.pending_pages());
        let density = &mut writer.density;
        let mut swept = density.sweep(&state, &self.options, pages, &mut rewrites);
        let mut is_merging = writer.needs_merging;
        if is_merging {
            // Corruption must not fail a commit that does not need the page.
            drop(single_child::plan(&state, &mut rewrites));
        }
        loop {
            let request = Request {
                batch,
                rewrites: &rewrites,
                is_forced: false,
                page_limit: None,
            };
            match self.commit_with(writer, request)? {
                Outcome::Committed {
                    slack,
                    written_pages,
                } => writer.density.record(slack, written_pages, swept),
                Outcome::Unchanged => {}
                Outcome::NoSpace => {
                    // The batch alone may fit.
                    (rewrites, swept, is_merging) = (Rewrites::default(), 0, false);
                    continue;
                }
            }
            writer.needs_merging &= !is_merging;
            return Ok(());
        }
    }

    /// Writes a meta page for the current tree.
    pub(super) fn commit_meta(&self, writer: &mut Writer) -> Result<()> {
        self.read_space(writer)?;
        self.release_pages(writer);
        let request = Request {
            batch: &Batch::new(),
            rewrites: &Rewrites::default(),
            is_forced: true,
            page_limit: None,
        };
        self.commit_with(writer, request).map(drop)
    }

    /// One commit. The caller has released the pages that readers no longer need.
    pub(super) fn commit_with(&self, writer: &mut Writer, request: Request<'_>) -> Result<Outcome> {
        self.sync_opened(writer)?;
        // Without a copy, opening falls back to the older meta page. It must name the current tree before pages are reused.
        if writer.needs_meta && !request.is_forced {
            let high_water = self.registry.newest().meta.high_water;
            let empty = Request {
                batch: &Batch::new(),
                rewrites: &Rewrites::default(),
                is_forced: true,
                page_limit: request.page_limit.map(|_| high_water),
            };
            self.commit_with(writer, empty)?;
        }
        let state = self.registry.newest();
        // Only the checksum file has room for it.
        let stamp = request.batch.stamp().or(state.stamp);
        let stamp = stamp.filter(|_| writer.checksums.is_some());
        let out = Out::new(
            self.target(),
            std::mem::take(&mut writer.buffer),
            writer.checksums.is_some(),
        );
        let summary = writer.summary(&state.meta);
        let space = (&mut writer.free, &writer.live);
        let mut tx = Tx::new(&state.pages, space, &self.options, request.rewrites, out);
        tx.page_limit = request.page_limit.unwrap_or(u64::MAX);
        let len_before = self.file_len.load(Ordering::Relaxed);
        let is_reclaim = request.page_limit.is_some();
        let root = match tx.write_tree(state.meta.root, request.batch) {
            Ok(root) => root,
            Err(error) => {
                tx.abort();
                if is_storage_full(&error) && !request.rewrites.is_empty() {
                    return Ok(Outcome::NoSpace);
                }
                if error.is_shortage() {
                    self.discard_uncommitted(writer, &state, len_before)?;
                } else if !matches!(error.kind(), ErrorKind::Invalid { .. }) {
                    writer.failure = Some(error.clone());
                }
                return Err(error);
            }
        };
        tx.lower_high_water();
        if !request.is_forced
            && tx.written.is_empty()
            && stamp == state.stamp
            && root == state.meta.root
            && tx.high_water == state.meta.high_water
        {
            return Ok(Outcome::Unchanged);
        }
        writer.free_list.forget(&*self.fs);
        tx.freed.extend(writer.freelist_page);
        let prepared = tx.finish_freeing().and_then(|()| {
            let freelist = tx.write_freelist()?;
            tx.out.sync(tx.high_water * self.page_size)?;
            let meta = Meta {
                root,
                freelist,
                high_water: tx.high_water,
                txid: state.meta.txid + 1,
                ..state.meta
            };
            let checksums = writer.checksums.as_mut();
            let commit = describe(&tx, &meta, stamp, summary);
            let previous = (&*state, &writer.live, summary);
            Ok((
                meta,
                store_checksums(checksums, previous, commit, is_reclaim)?,
            ))
        });
        let on_disk = match prepared {
            Err(error) if error.is_shortage() => {
                tx.abort();
                self.discard_uncommitted(writer, &state, len_before)?;
                return Err(error);
            }
            prepared => prepared.and_then(|(meta, log)| {
                writer.needs_meta = self.checksums == Checksums::Required && log.token == 0;
                let written = tx.out.checksums.as_deref().unwrap_or_default();
                Ok((meta, self.finish(&state, &meta, log, written)?))
            }),
        };
        let (written, freed, slack) = (tx.written, tx.freed, tx.slack);
        writer.buffer = tx.out.into_buffer();
        let (meta, pages) = on_disk.inspect_err(|error| writer.failure = Some(error.clone()))?;
        writer.density.slack.apply(slack);
        writer.previous_high_water = state.meta.high_water;
        self.publish(writer, meta, stamp, pages, &written, &freed);
        Ok(Outcome::Committed {
            slack,
            written_pages: written.iter().map(|run| run.len).sum(),
        })
    }

    /// Returns the space that a failed commit has taken at the end of the file. A smaller one may need it for its checksums.
    fn discard_uncommitted(
        &self,
        writer: &mut Writer,
        state: &State,
        len_before: u64,
    ) -> Result<()> {
        if self.must_keep_space() {
            return self.cut(writer, len_before);
        }
        let pages = state.meta.high_water.max(writer.previous_high_water);
        self.cut(writer, pages * self.page_size)
    }

    /// Records the new owners of a durable commit's pages, and shows the commit to new readers.
    fn publish(
        &self,
        writer: &mut Writer,
        meta: Meta,
        stamp: Option<Stamp>,
        pages: Pages,
        written: &[Run],
        freed: &[Run],
    ) {
        if let Some(generations) = &pages.generations {
            generations.commit(meta.txid, written, freed);
        }
        *self.checksum_write_error.lock() = writer
            .checksums
            .as_ref()
            .and_then(ChecksumFile::write_error);
        writer.free.commit(meta.txid, written, freed);
        writer.live.commit(written, freed);
        self.estimates.update(writer);
        let free_pages = writer.free.free_pages();
        assert_eq!(
            2 + writer.live.count() + free_pages + writer.free.pending_pages(),
            meta.high_water,
            "each page must be a meta page, live, free or pending"
        );
        // The freelist is written last.
        writer.freelist_page = written
            .last()
            .copied()
            .filter(|_| meta.freelist != NO_FREELIST);
        self.registry
            .publish(State::new(meta, pages, free_pages, stamp));
    }

    /// Where pages are written to.
    pub(super) fn target(&self) -> Target<'_> {
        Target {
            file: &self.file,
            path: &self.path,
            file_len: &self.file_len,
            page_size: self.page_size,
            grow_bytes: self.options.grow_bytes,
            sync_ahead_bytes: self.options.sync_ahead_bytes,
        }
    }

    /// Writes the meta that names pages which are durable. On error the state of the file is unknown.
    fn finish(
        &self,
        state: &State,
        meta: &Meta,
        log: LogRef,
        written: &[RunChecksum],
    ) -> Result<Pages> {
        let target = self.target();
        let slot = meta.slot();
        let mut page = vec![0; state.pages.page_size];
        let image = meta.encode(slot);
        page[..image.len()].copy_from_slice(&image);
        page[META_LEN..META_LEN + LogRef::LEN].copy_from_slice(&log.encode());
        target.write("write the meta page of", &page, slot * self.page_size)?;
        target.sync("sync the meta page of")?;
        let pages = self.pages_for(&state.pages, meta.high_water)?;
        if let Some(table) = &pages.checksums {
            for entry in written {
                table.set(*entry, meta.high_water);
            }
        }
        Ok(pages)
    }
}

/// What the checksum log stores of a finished transaction.
fn describe<'a>(
    tx: &'a Tx<'_>,
    meta: &'a Meta,
    stamp: Option<Stamp>,
    previous: Summary,
) -> Commit<'a> {
    let pages = |runs: &[Run]| runs.iter().map(|run| run.len).sum::<u64>();
    let mut summary = Summary {
        root: meta.root,
        high_water: meta.high_water,
        live_pages: previous.live_pages + pages(&tx.written) - pages(&tx.freed),
        ..previous
    };
    summary.slack.apply(tx.slack);
    Commit {
        written: tx.out.checksums.as_deref().unwrap_or_default(),
        freed: &tx.freed,
        meta,
        stamp,
        summary,
    }
}

/// Makes a commit's checksums durable, unless the log is suspended.
fn store_checksums(
    checksums: Option<&mut ChecksumFile>,
    (state, live, summary): (&State, &LivePages, Summary),
    commit: Commit<'_>,
    is_reclaim: bool,
) -> Result<LogRef> {
    let previous = |table| Previous {
        table,
        live,
        summary,
    };
    match checksums.zip(state.pages.checksums.as_ref().map(previous)) {
        Some((file, previous)) => file.commit_or_suspend(previous, commit, is_reclaim),
        None => Ok(LogRef::default()),
    }
}
