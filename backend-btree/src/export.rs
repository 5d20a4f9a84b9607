//! The image of one commit, streamed.
//!
//! What `snapshot save` and peers receive: both metas (the second one commit older), then every page up
//! to the high-water mark as it is in the file. The snapshot inside keeps the commit's pages from being
//! written to; free pages may change while the image is read, which no reader of it can notice.
//!
//! # Failure model
//! A corrupt page would travel into backups and to other members, so the last bytes are withheld until the whole tree
//! has been found intact. The file is read once, in order, before it is known which pages the tree reaches. Everything
//! that looks like a node is therefore verified as it passes, and the final walk uses only those results.
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use varve_backend::bbolt::{Meta, PageHeader};
use varve_backend::{Error, ErrorKind, Export, Result};
use varve_vfs::File;

use crate::freelist::Run;
use crate::page::{MAX_DEPTH, Pages, corrupt};
use crate::source::{PageBuf, PageSource};
use crate::view::BtreeSnapshot;
use crate::walk::{PageSet, children, claim};

/// The size of a read, unless that would split a node.
const CHUNK_BYTES: usize = 256 << 10;
/// A stale or corrupt header must not cause a huge read. The final walk reads any larger node again.
const MAX_CHUNK_BYTES: usize = 64 << 20;
/// In place of the number of pages of such a node.
const TOO_LARGE: u16 = u16::MAX;

pub(crate) struct FileExport {
    file: Arc<dyn File>,
    path: PathBuf,
    snapshot: BtreeSnapshot,
    /// Bytes that the caller has yet to read, and the page after them.
    chunk: Bytes,
    next_page: u64,
    /// For each page that has passed, the number of pages of the intact node that starts there, or 0.
    node_pages: Vec<u16>,
    /// The children of those nodes that have any.
    children: HashMap<u64, Vec<u64>>,
    is_verified: bool,
}

/// A copy of some pages. Free pages may change at any time, so they must not be read through the map.
#[derive(Debug)]
struct Chunk {
    offset: u64,
    bytes: Bytes,
}

impl PageSource for Chunk {
    fn read(&self, offset: u64, len: usize) -> Result<PageBuf<'_>> {
        let start = offset.checked_sub(self.offset);
        let start = start.and_then(|start| usize::try_from(start).ok());
        let bytes = start.and_then(|start| self.bytes.get(start..start.checked_add(len)?));
        let outside = || Error::invalid("the node is not within the chunk");
        bytes.map(PageBuf::Borrowed).ok_or_else(outside)
    }
}

impl FileExport {
    pub(crate) fn new(file: Arc<dyn File>, path: PathBuf, snapshot: BtreeSnapshot) -> Self {
        let meta = snapshot.state.meta;
        let page = snapshot.page_size();
        let mut head = vec![0; 2 * page];
        let older = Meta {
            txid: meta.txid.saturating_sub(1),
            ..meta
        };
        for (at, meta, id) in [(0, meta, 0), (page, older, 1)] {
            let image = meta.encode(id);
            head[at..at + image.len()].copy_from_slice(&image);
        }
        Self {
            file,
            path,
            snapshot,
            chunk: head.into(),
            next_page: 2,
            node_pages: vec![0; 2],
            children: HashMap::new(),
            is_verified: false,
        }
    }

    /// Reads the next pages, up to the end of every node that starts among them.
    fn read_chunk(&self) -> Result<Bytes> {
        let pages = &self.snapshot.state.pages;
        let (size, first) = (pages.page_size, self.next_page);
        let left = usize::try_from(pages.high_water - first).unwrap_or(usize::MAX);
        let limit = left.min(MAX_CHUNK_BYTES.div_ceil(size));
        let (mut bytes, mut wanted) = (Vec::new(), limit.min(CHUNK_BYTES.div_ceil(size)));
        while bytes.len() < wanted * size {
            let (start, mut filled) = (bytes.len(), bytes.len());
            bytes.resize(wanted * size, 0);
            while filled < bytes.len() {
                let offset = pages.offset(first) + filled as u64;
                match self.file.read_at(&mut bytes[filled..], offset) {
                    // Only free pages are truncated.
                    Ok(0) => break,
                    Ok(read) => filled += read,
                    Err(error) => return Err(Error::io("read", &self.path, error)),
                }
            }
            for (at, page) in bytes.chunks(size).enumerate().skip(start / size) {
                let header = PageHeader::decode(page).filter(|h| h.id == first + at as u64);
                let end = header.map(|header| (at + 1).saturating_add(header.overflow as usize));
                wanted = wanted.max(end.filter(|end| *end <= limit).unwrap_or(0));
            }
        }
        Ok(bytes.into())
    }

    /// Records the intact nodes in the chunk. The others are free pages, or the walk will report them.
    fn note_nodes(&mut self) {
        let pages = &self.snapshot.state.pages;
        let source = Arc::new(Chunk {
            offset: pages.offset(self.next_page),
            bytes: self.chunk.clone(),
        });
        let copy = Pages {
            source,
            ..pages.clone()
        };
        for page in self.chunk.chunks(pages.page_size) {
            let id = self.next_page;
            let header = PageHeader::decode(page).filter(|header| header.id == id);
            let (len, children) = match header.map(|_| describe(&copy, id)) {
                Some(Ok((len, children))) => (u16::try_from(len).unwrap_or(TOO_LARGE), children),
                Some(Err(error)) if matches!(error.kind(), ErrorKind::Invalid { .. }) => {
                    (TOO_LARGE, Vec::new())
                }
                Some(Err(_)) | None => (0, Vec::new()),
            };
            self.node_pages.push(len);
            if !children.is_empty() {
                self.children.insert(id, children);
            }
            self.next_page += 1;
        }
    }

    /// Checks every node of the tree, as opening the image would.
    fn walk(&self) -> Result<()> {
        let (pages, root) = (&self.snapshot.state.pages, self.snapshot.state.meta.root);
        let (mut seen, mut todo) = (PageSet::new(pages.high_water), vec![(root, 0)]);
        while let Some((id, depth)) = todo.pop() {
            let noted = usize::try_from(id).ok();
            let (len, children) = match noted.and_then(|id| self.node_pages.get(id)) {
                Some(&len @ 1..) if len != TOO_LARGE => {
                    (len.into(), self.children.get(&id).cloned())
                }
                noted => {
                    // This also names any corruption.
                    let (len, children) = describe(pages, id)?;
                    if noted != Some(&TOO_LARGE) || pages.offset(len) <= CHUNK_BYTES as u64 {
                        let error = io::Error::other(format!("two reads of page {id} differ"));
                        return Err(Error::io("export", &self.path, error));
                    }
                    (len, Some(children))
                }
            };
            claim(pages, &mut seen, Run { start: id, len })?;
            if depth >= MAX_DEPTH {
                let (at, expected) = (pages.offset(id), format!("at most {MAX_DEPTH}"));
                return Err(corrupt(&pages.path, at, "tree depth", expected, "more"));
            }
            todo.extend(children.into_iter().flatten().map(|id| (id, depth + 1)));
        }
        Ok(())
    }
}

/// Verifies a node, and returns its number of pages and its children.
fn describe(pages: &Pages, id: u64) -> Result<(u64, Vec<u64>)> {
    let node = pages.node(id)?;
    Ok((node.page_count(), children(&node)?))
}

impl std::fmt::Debug for FileExport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileExport")
            .field("txid", &self.snapshot.txid())
            .field("next_page", &self.next_page)
            .finish_non_exhaustive()
    }
}

impl Export for FileExport {
    fn len(&self) -> u64 {
        let pages = &self.snapshot.state.pages;
        pages.offset(pages.high_water)
    }

    fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        let high_water = self.snapshot.state.pages.high_water;
        if self.chunk.is_empty() && self.next_page < high_water {
            self.chunk = self.read_chunk()?;
            self.note_nodes();
        }
        if self.next_page >= high_water && !self.is_verified {
            self.walk()?;
            self.is_verified = true;
        }
        let len = buf.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buf[..len]);
        Ok(len)
    }
}
