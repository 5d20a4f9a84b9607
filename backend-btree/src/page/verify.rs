//! Verifies the elements that a lookup uses, without reading the rest of their node.
use std::ops::Range;

use varve_backend::Result;
use varve_backend::bbolt::{ELEMENT_LEN, HEADER_LEN};

use super::Node;
use crate::checksums::Table;
use crate::checksums::groups::GROUPS;
use crate::freelist::Run;

impl Node<'_> {
    /// Verifies a leaf element's flags, key and value, or a branch element's child pointer, unless the node was verified
    /// when it was read. Calling it after reading the element also catches a bit that flips in between.
    #[inline]
    pub(crate) fn verify_element(&self, index: usize) -> Result<()> {
        let Some(table) = self.pages.deferred_checksums() else {
            return Ok(());
        };
        // A group would be no smaller than the node.
        if self.count() == 1 {
            return self.pages.verify(self.id(), &self.page);
        }
        let group = index >> self.group_shift();
        match self.group_checksum(group) {
            Some((checksum, _)) if table.group_matches(self.id(), group, checksum) => Ok(()),
            Some((checksum, data))
                if self.is_lazy && self.has_intact_pages(table, data.clone()) =>
            {
                table.cache_group(self.id(), group, checksum);
                Ok(())
            }
            _ => self.verify_and_cache_groups(table),
        }
    }

    /// Whether the pages with the node's header and element array, and those with `data`, match their prefix checksums.
    #[inline(never)]
    fn has_intact_pages(&self, table: &Table, data: Range<usize>) -> bool {
        let size = self.pages.page_size;
        let run = Run {
            start: self.id(),
            len: self.page_count(),
        };
        let id = |page| run.start + u64::try_from(page).unwrap_or(0);
        let matches = |pages: Range<usize>| {
            let bytes = self.page.get(pages.start * size..pages.end * size);
            bytes.is_some_and(|bytes| table.pages_match(run, id(pages.start)..id(pages.end), bytes))
        };
        let elements_end = (HEADER_LEN + self.count() * ELEMENT_LEN).div_ceil(size);
        let data = (data.start / size).max(elements_end)..data.end.div_ceil(size);
        matches(0..elements_end) && (data.is_empty() || matches(data))
    }

    #[inline(never)]
    fn verify_and_cache_groups(&self, table: &Table) -> Result<()> {
        self.load(&(0..self.end))?;
        // In the opposite order, a bit that flipped between the two steps would be cached as valid.
        let checksums: [_; GROUPS] = std::array::from_fn(|group| self.group_checksum(group));
        self.pages.verify(self.id(), &self.page)?;
        for (group, checksum) in checksums.into_iter().enumerate() {
            if let Some((checksum, _)) = checksum {
                table.cache_group(self.id(), group, checksum);
            }
        }
        Ok(())
    }

    /// The end of the elements that are verified together with this one.
    pub(crate) fn group_end(&self, index: usize) -> usize {
        ((index >> self.group_shift()) + 1) << self.group_shift()
    }

    /// The base 2 logarithm of the number of elements per group.
    #[inline]
    fn group_shift(&self) -> u32 {
        self.count()
            .div_ceil(GROUPS)
            .next_power_of_two()
            .trailing_zeros()
    }

    /// The CRC of the node's type and count, a group's element headers and, in a leaf, the group's keys and values.
    /// Also returns the range of those keys and values. `None` if the group is empty or out of bounds.
    fn group_checksum(&self, group: usize) -> Option<(u32, Range<usize>)> {
        let shift = self.group_shift();
        let indices = group << shift..self.count().min((group + 1) << shift);
        let elements = self
            .elements()
            .get(indices.clone())
            .filter(|elements| !elements.is_empty())?;
        let seed = (u32::from(self.header.flags) << 16) | u32::from(self.header.count);
        let mut crc = crc32fast::Hasher::new_with_initial(seed);
        crc.update(elements.as_flattened());
        if self.is_branch() {
            return Some((crc.finalize(), 0..0));
        }
        let (mut start, mut end) = (usize::MAX, 0);
        for index in indices {
            let entry = self.leaf_entry(index)?;
            (start, end) = (start.min(entry.key.start), end.max(entry.value.end));
        }
        self.load(&(start..end)).ok()?;
        crc.update(self.page.get(start..end)?);
        Some((crc.finalize(), start..end))
    }
}
