//! Removes branches with a single child, on which bbolt panics when it later deletes a key below them.
//!
//! Such a branch normally merges with a sibling before it is written. If deletions leave it no sibling, it is written as it
//! is. Once its parent has merged with another branch, it has a sibling again, and is read back and merged.
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::Result;

use super::Tx;
use crate::content::{Child, Content, Items};
use crate::page::Pages;
use crate::slack;
use crate::slice::Slice;
use crate::source::PreadSource;

impl<'a> Tx<'a> {
    /// Merges each child of `parent` that has a single child with a sibling, as long as there is one.
    pub(super) fn merge_single_child_branches<'c>(
        &mut self,
        parent: &mut Content<'c>,
        fill: u8,
    ) -> Result<()>
    where
        'a: 'c,
    {
        let Items::Branch(children) = &mut parent.items else {
            return Ok(());
        };
        while !self.single_child_pages.is_empty()
            && children.len() > 1
            && let Some(at) = children
                .iter()
                .position(|child| self.single_child_pages.contains(&child.page))
        {
            let first = at.saturating_sub(1);
            let left = self.take_branch(children[first].page)?;
            let right = self.take_branch(children[first + 1].page)?;
            let joined = self.join(left, right)?;
            children.splice(first..first + 2, self.write(joined, fill)?);
        }
        Ok(())
    }

    /// Like [`take_child`](Self::take_child), but this commit may have written the branch.
    pub(super) fn take_branch(&mut self, page: u64) -> Result<Content<'a>> {
        self.single_child_pages.remove(&page);
        let written = self.written.iter().find(|run| run.start == page);
        let Some(&run) = written.filter(|run| !self.superseded.contains(run)) else {
            return self.take_child(page);
        };
        self.out.flush()?;
        // The map may end before the page, and its checksum is not in the table yet.
        let pages = Pages {
            source: Arc::new(PreadSource {
                file: Arc::clone(self.out.file()),
                path: self.pages.path.to_path_buf(),
            }),
            high_water: self.high_water,
            checksums: None,
            ..self.pages.clone()
        };
        let node = pages.node(page)?;
        let Items::Branch(children) = Content::load(&node, 0)?.items else {
            return Err(node.corrupt(8, "page type", "branch", "leaf"));
        };
        self.slack.freed += slack::of_node(&node, pages.page_size);
        self.superseded.push(run);
        let copies = children.iter().map(|child| Child {
            key: Slice::Kept(Bytes::copy_from_slice(&child.key)),
            page: child.page,
        });
        Ok(Content::branch(copies.collect()))
    }
}
