//! A version of the store: every bucket as of one commit.
//!
//! Commits and rewrites publish a new one; snapshots keep theirs. Versions share what did not change between them.
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use varve_backend::Stamp;

use crate::content::Content;
use crate::content::part::Part;
use crate::content::run::{Run, Slot};

/// Buckets by name, and the stamp of their commit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buckets {
    all: Vec<(Bytes, Arc<Content>)>,
    pub(crate) stamp: Option<Stamp>,
}

impl Buckets {
    fn place(&self, name: &[u8]) -> Result<usize, usize> {
        self.all.binary_search_by(|(other, _)| other[..].cmp(name))
    }

    pub(crate) fn get(&self, name: &[u8]) -> Option<&Content> {
        let at = self.place(name).ok()?;
        self.all.get(at).map(|(_, content)| &**content)
    }

    pub(crate) fn get_mut(&mut self, name: &[u8]) -> Option<&mut Content> {
        let at = self.place(name).ok()?;
        let (_, content) = self.all.get_mut(at)?;
        Some(Arc::make_mut(content))
    }

    pub(crate) fn with_id(&self, id: u32) -> Option<&Content> {
        let mut all = self.iter().map(|(_, content)| content);
        all.find(|content| content.id == id)
    }

    pub(crate) fn with_id_mut(&mut self, id: u32) -> Option<&mut Content> {
        let found = self.all.iter_mut().find(|(_, content)| content.id == id);
        found.map(|(_, content)| Arc::make_mut(content))
    }

    /// Puts a bucket in the place of what had this name.
    pub(crate) fn insert(&mut self, name: Bytes, content: Content) {
        let content = Arc::new(content);
        match self.place(&name) {
            Ok(at) => self.all[at].1 = content,
            Err(at) => self.all.insert(at, (name, content)),
        }
    }

    /// Forgets a bucket; returns its number.
    pub(crate) fn remove(&mut self, name: &[u8]) -> Option<u32> {
        let at = self.place(name).ok()?;
        Some(self.all.remove(at).1.id)
    }

    pub(crate) fn remove_id(&mut self, id: u32) {
        self.all.retain(|(_, content)| content.id != id);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Content)> {
        self.all.iter().map(|(name, content)| (name, &**content))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Content> {
        self.all
            .iter_mut()
            .map(|(_, content)| Arc::make_mut(content))
    }

    /// What pairs in memory take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.iter().map(|(_, content)| content.memory.bytes()).sum()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Version {
    pub(crate) buckets: Buckets,
    live_bytes: OnceLock<u64>,
}

impl Version {
    pub(crate) fn new(buckets: Buckets) -> Self {
        Self {
            buckets,
            live_bytes: OnceLock::new(),
        }
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &Part> {
        let runs = self.buckets.iter().flat_map(|(_, content)| content.runs());
        runs.flat_map(Run::slots).map(|slot| &*slot.part)
    }

    /// At least the live bytes of any log, which has one part per bucket. The reserve provides for sorted files.
    pub(crate) fn largest_file_bytes(&self) -> u64 {
        let largest = |content: &Content| {
            let slots = content.runs().flat_map(Run::slots);
            slots.map(Slot::live_stored_bytes).max()
        };
        self.buckets.iter().filter_map(|(_, c)| largest(c)).sum()
    }

    /// Bytes that hold living pairs, counted when somebody asks first.
    pub(crate) fn live_bytes(&self) -> u64 {
        *self.live_bytes.get_or_init(|| {
            let stored: u64 = self
                .buckets
                .iter()
                .map(|(_, c)| c.live_stored_bytes())
                .sum();
            stored + self.buckets.memory_bytes() as u64
        })
    }
}
