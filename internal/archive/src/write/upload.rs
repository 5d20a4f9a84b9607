//! Uploads an object and remembers checksums of the stored bytes, for reading it back.
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use crate::error::{ArchiveError, Result};
use crate::format::name::{Kind, Name};
use crate::repository::{Object, Repository};
use crate::store::Content;

const BLOCK_BYTES: usize = 1 << 20;
const BLOCKS_PER_REQUEST: usize = 8;

/// An uploaded object, with one checksum per block.
#[derive(Clone, Debug)]
pub(super) struct Receipt {
    pub(super) object: Object,
    checksums: Vec<u64>,
}

pub(super) fn upload(
    repository: &Repository,
    directory: &Arc<str>,
    name: Name,
    size_hint: u64,
    content: Content<'_>,
) -> Result<Receipt> {
    // Heartbeats hold no user data, and listing and pruning must work without the key.
    let keys = repository
        .keys
        .as_ref()
        .filter(|_| name.kind != Kind::Heartbeat);
    let name = Name {
        is_encrypted: keys.is_some(),
        ..name
    };
    let mut receipt = Receipt {
        object: Object {
            directory: Arc::clone(directory),
            name,
            bytes: 0,
        },
        checksums: Vec::new(),
    };
    let path = receipt.object.path();
    let result = repository.store.write(&path, size_hint, &mut |output| {
        let mut writer = ChecksumWriter {
            output,
            receipt: &mut receipt,
            hasher: Xxh3Default::new(),
            filled: 0,
        };
        match keys {
            Some(keys) => keys.encrypt(&mut writer, content)?,
            None => content(&mut writer)?,
        }
        writer.end_block();
        Ok(())
    });
    result.map_err(ArchiveError::io("write", &repository.location(&path)))?;
    Ok(receipt)
}

impl Receipt {
    /// Reads the whole object back. `proceed` is called before each request.
    pub(super) fn verify(
        &self,
        repository: &Repository,
        proceed: impl Fn() -> Result<()>,
    ) -> Result<()> {
        for first in (0..self.checksums.len()).step_by(BLOCKS_PER_REQUEST) {
            proceed()?;
            self.verify_blocks(repository, first..first + BLOCKS_PER_REQUEST)?;
        }
        Ok(())
    }

    /// Reads one block back. Successive rounds cover the whole object.
    pub(super) fn sample(&self, repository: &Repository, round: usize) -> Result<()> {
        let block = round % self.checksums.len();
        self.verify_blocks(repository, block..block + 1)
    }

    fn verify_blocks(&self, repository: &Repository, blocks: Range<usize>) -> Result<()> {
        let offset = |block: usize| self.object.bytes.min(block as u64 * BLOCK_BYTES as u64);
        let bytes = repository.read_raw(&self.object, offset(blocks.start)..offset(blocks.end))?;
        match blocks
            .zip(bytes.chunks(BLOCK_BYTES))
            .find(|(block, bytes)| xxh3_64(bytes) != self.checksums[*block])
        {
            Some((block, _)) => Err(repository.corrupt(
                &self.object,
                offset(block),
                "the stored bytes differ from the uploaded ones",
            )),
            None => Ok(()),
        }
    }
}

struct ChecksumWriter<'a> {
    output: &'a mut dyn Write,
    receipt: &'a mut Receipt,
    hasher: Xxh3Default,
    filled: usize,
}

impl ChecksumWriter<'_> {
    fn end_block(&mut self) {
        self.receipt.checksums.push(self.hasher.digest());
        self.receipt.object.bytes += std::mem::take(&mut self.filled) as u64;
        self.hasher.reset();
    }
}

impl Write for ChecksumWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.filled == BLOCK_BYTES {
            self.end_block();
        }
        let len = self
            .output
            .write(&bytes[..bytes.len().min(BLOCK_BYTES - self.filled)])?;
        self.hasher.update(&bytes[..len]);
        self.filled += len;
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
