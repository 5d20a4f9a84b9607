//! Rows of bucket `key` from every leaf page of the file, whether a tree reaches it or not.
//!
//! For files that are damaged: pages are taken as they come, what is none is passed over. Stale pages hold
//! rows too, so a row may come twice, and rows that a compaction has deleted may come.
use std::io;

use anyhow::{Context as _, Result, ensure};
use prost::Message as _;
use varve_backend::bbolt::{
    BUCKET_FLAG, BUCKET_LEN, ELEMENT_LEN, HEADER_LEN, LEAF, LeafElement, PageHeader,
};
use varve_backend_btree::BtreeSalvage;
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_proto::mvccpb::KeyValue;
use varve_vfs::File;

use super::decode::row_text;
use super::file::{DbFile, USUAL_PAGE_SIZE, page_size};
use crate::console::Console;

mod lsm;

/// Prints the rows from `start` on.
pub(super) fn run(db: &DbFile, start: i64, console: &mut Console<'_>) -> Result<bool> {
    if db.is_lsm() {
        return lsm::run(db, start, console);
    }
    let file = db.open()?;
    let len_bytes = file.len()?;
    let page_size = page_size(&*file);
    if page_size.is_none() {
        console.note(&format_args!(
            "{} has no valid meta page; assuming a page size of {USUAL_PAGE_SIZE} bytes",
            db.path.display()
        ))?;
    }
    let page_size = page_size.unwrap_or(USUAL_PAGE_SIZE);
    let mut progress = console.progress(len_bytes);
    let pages = len_bytes / page_size;
    let (mut id, mut is_complete) = (2, true);
    while id < pages {
        let run = match leaf(&*file, id, (page_size, pages)) {
            Ok(Some(page)) => {
                print_leaf(id, &page, start, Nested::No, console)?;
                page.len() as u64 / page_size
            }
            Ok(None) => 1,
            // A running member may have shortened the file.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(error) => {
                let path = db.path.display();
                console.complain(&format_args!("failed to read page {id} of {path}: {error}"))?;
                is_complete = false;
                1
            }
        };
        progress.advance(run * page_size);
        id += run;
    }
    Ok(report_mismatches(db, console)? && is_complete)
}

/// Reports the live pages of the `key` bucket that do not match their checksums, and returns whether there was none.
fn report_mismatches(db: &DbFile, console: &mut Console<'_>) -> Result<bool> {
    if !db.has_checksum_file() {
        return Ok(true);
    }
    let cause = match db.steady(|| corrupt_pages(db)) {
        Ok(errors) if errors.is_empty() => return Ok(true),
        Ok(errors) => {
            errors.iter().try_for_each(|it| console.complain(it))?;
            return Ok(false);
        }
        Err(error) => error,
    };
    console.warn(&format_args!("the listed rows are not verified: {cause:#}"))?;
    Ok(true)
}

/// Includes unreadable pages, which hide their children from the comparison. Fails if nothing can be compared.
fn corrupt_pages(db: &DbFile) -> Result<Vec<varve_backend::Error>> {
    let mut tree = BtreeSalvage::open_with_checksums(&db.fs(), &db.path)?;
    let root = tree.metas().first().context("no meta page is valid")?.root;
    ensure!(tree.has_checksums()?, "the newest commit has no checksums");
    let mut errors = Vec::new();
    tree.read_bucket(root, schema::KEY.as_bytes(), &mut |pair| {
        errors.extend(pair.err());
        anyhow::Ok(())
    })?;
    errors.extend(tree.mismatches().iter().map(|(error, _)| error.clone()));
    Ok(errors)
}

/// The leaf that starts at page `id`, with its overflow pages.
fn leaf(file: &dyn File, id: u64, (page_size, pages): (u64, u64)) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = [0; HEADER_LEN];
    file.read_exact_at(&mut bytes, id * page_size)?;
    // An overflow that leads out of the file is a page of something else.
    let is_leaf =
        |it: &PageHeader| it.id == id && it.flags == LEAF && u64::from(it.overflow) < pages - id;
    let Some(header) = PageHeader::decode(&bytes).filter(is_leaf) else {
        return Ok(None);
    };
    let len = (u64::from(header.overflow) + 1) * page_size;
    let mut page = vec![0; usize::try_from(len).map_err(io::Error::other)?];
    file.read_exact_at(&mut page, id * page_size)?;
    Ok(Some(page))
}

/// Whether a leaf stands in another; then no third stands in it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Nested {
    No,
    Yes,
}

/// Prints the rows of a leaf, and of buckets that stand in it.
fn print_leaf(
    id: u64,
    page: &[u8],
    start: i64,
    nested: Nested,
    console: &mut Console<'_>,
) -> Result<()> {
    let Some(header) = PageHeader::decode(page) else {
        return Ok(());
    };
    for index in 0..header.count {
        let Some((flags, key, value)) = element(page, index) else {
            continue;
        };
        if flags & BUCKET_FLAG != 0 {
            if let Some(inline) = value.get(BUCKET_LEN..)
                && nested == Nested::No
            {
                print_leaf(id, inline, start, Nested::Yes, console)?;
            }
            continue;
        }
        let (Ok(row), Ok(kv)) = (RowKey::decode(key), KeyValue::decode(value)) else {
            continue;
        };
        if start == 0 || row.revision.main >= start {
            let (last, row) = (header.count - 1, row_text(row, &kv));
            writeln!(console.out, "pageID={id}, index={index}/{last}, {row}")?;
        }
    }
    Ok(())
}

/// Flags, key and value of an element, when they lie in the page.
fn element(page: &[u8], index: u16) -> Option<(u32, &[u8], &[u8])> {
    let at = HEADER_LEN + usize::from(index) * ELEMENT_LEN;
    let element = LeafElement::decode(page.get(at..)?)?;
    let key_at = at.checked_add(usize::try_from(element.pos).ok()?)?;
    let value_at = key_at.checked_add(usize::try_from(element.key_len).ok()?)?;
    let end = value_at.checked_add(usize::try_from(element.value_len).ok()?)?;
    Some((
        element.flags,
        page.get(key_at..value_at)?,
        page.get(value_at..end)?,
    ))
}
