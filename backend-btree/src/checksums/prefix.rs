//! Prefix checksums, which let a lookup verify single pages of a multi-page node (`docs/formats/btree.md`).
//!
//! An overflow page's prefix is the CRC-32 of its node's earlier pages. Continuing it over some pages must give the next
//! page's prefix, or the node's checksum. Like the fields of `meta_copy`, prefixes are entries for runs of no pages.
use varve_backend::bbolt::PageHeader;

use super::RunChecksum;
use crate::freelist::Run;

/// Smaller values are field numbers. Such a prefix is left out, and its node is then verified in full.
const MIN_PREFIX: u32 = 16;

/// Appends the entries for the run `bytes` at page `start`: its checksum, then its prefixes if it has several elements.
pub(crate) fn push_run(start: u64, bytes: &[u8], page_size: usize, out: &mut Vec<RunChecksum>) {
    let len = (bytes.len() / page_size) as u64;
    let run = Run { start, len };
    if len == 1 || PageHeader::decode(bytes).is_none_or(|header| header.count < 2) {
        out.push((run, super::checksum(bytes)));
        return;
    }
    let mut crc = crc32fast::Hasher::new();
    let sums = bytes.chunks(page_size).map(|page| {
        crc.update(page);
        crc.clone().finalize()
    });
    let mut prefixes: Vec<u32> = sums.collect();
    out.push((run, prefixes.pop().unwrap_or(0).max(1)));
    let pairs = (start + 1..).step_by(2).zip(prefixes.chunks(2));
    out.extend(
        pairs.filter_map(|(page, pair)| entry(page, pair[0], pair.get(1).copied().unwrap_or(0))),
    );
}

/// The entry for the prefixes of `page` and the next page. A `second` of 0 means none.
pub(super) fn entry(page: u64, first: u32, second: u32) -> Option<RunChecksum> {
    let start = u64::from(u32::try_from(page).ok()?) | u64::from(second) << 32;
    (first >= MIN_PREFIX).then_some((Run { start, len: 0 }, first))
}

/// The pages and prefixes in an entry, if it is one for prefixes.
pub(super) fn decode((run, first): RunChecksum) -> impl Iterator<Item = (u64, u32)> {
    let (page, second) = (run.start & u64::from(u32::MAX), (run.start >> 32) as u32);
    let is_prefix = run.len == 0 && first >= MIN_PREFIX;
    let both = [(page, first), (page + 1, second)].into_iter();
    both.filter(move |(_, prefix)| is_prefix && *prefix != 0)
}
