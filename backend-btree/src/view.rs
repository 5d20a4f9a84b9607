//! A commit that somebody reads, and the bytes taken out of it.
//!
//! Values up to a page are copied out; larger ones, when the file is mapped, borrow from the map and keep the
//! commit's pages from being reused for as long as they live. They also keep the file locked after the engine is
//! dropped: another process must not write to a mapped file.

use std::sync::Arc;

use bytes::Bytes;

use crate::page::Node;
use crate::readers::{Reader, State};
use crate::source::{PageBuf, PageSource};

/// A consistent view of one commit of a bbolt file.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// # std::fs::create_dir_all("member/snap").unwrap();
/// use varve_backend_btree::{BtreeEngine, Element};
///
/// let snapshot = BtreeEngine::open_file("member/snap/db")?.btree_snapshot();
/// snapshot.walk(&[], &mut |element| {
///     if let Element::Bucket(name) = element {
///         println!("{name:?}");
///     }
///     true // continue
/// })?;
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Debug, Clone)]
pub struct BtreeSnapshot {
    pub(crate) state: Arc<State>,
    pub(crate) reader: Arc<Reader>,
}

/// A value inside the map together with what keeps it there.
struct Pinned {
    source: Arc<dyn PageSource>,
    /// Never read: it is registered for as long as it lives.
    _reader: Arc<Reader>,
    offset: u64,
    len: usize,
}

impl AsRef<[u8]> for Pinned {
    fn as_ref(&self) -> &[u8] {
        self.source
            .mapped(self.offset, self.len)
            .expect("the range was mapped when it was pinned, and its pages are not given back")
    }
}

/// Values below this are copied even when the map could lend them: a small value must not keep a
/// commit's pages from being reused.
const PIN_FROM: usize = 4096;

impl BtreeSnapshot {
    /// Bytes of a range of a node, copied or pinned.
    pub(crate) fn take(&self, node: &Node<'_>, range: &std::ops::Range<usize>) -> Bytes {
        match node.page() {
            PageBuf::Owned(page) => page.slice(range.clone()),
            PageBuf::Borrowed(page) if range.len() < PIN_FROM => {
                Bytes::copy_from_slice(&page[range.clone()])
            }
            PageBuf::Borrowed(_) => Bytes::from_owner(Pinned {
                source: Arc::clone(&self.state.pages.source),
                _reader: Arc::clone(&self.reader),
                offset: node.file_offset() + range.start as u64,
                len: range.len(),
            }),
        }
    }
}
