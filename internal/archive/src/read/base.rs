//! Downloads a base snapshot and checks its trailing SHA-256.
use std::io::{self, Read};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::{Buf as _, Bytes};
use varve_vfs::File;

use super::prefetch::Prefetch;
use crate::encryption::read_error;
use crate::error::{ArchiveError, Result};
use crate::repository::{Object, Repository};

const REQUEST_BYTES: u64 = 8 << 20;
const WRITE_BYTES: u64 = 1 << 20;

/// Writes the database to `file`, which is at `path`, and reports the progress in bytes.
pub(super) fn download(
    repository: &Repository,
    object: &Object,
    (file, path): (&dyn File, &Path),
    progress: &mut dyn FnMut(u64),
) -> Result<()> {
    let mut blocks = Prefetch::new(repository.concurrency);
    for block in 0..object.bytes.div_ceil(REQUEST_BYTES) {
        let range = block * REQUEST_BYTES..object.bytes.min((block + 1) * REQUEST_BYTES);
        let (repository, object) = (repository.clone(), object.clone());
        blocks.push(REQUEST_BYTES, move || repository.read_raw(&object, range));
    }
    let mut reader = repository.plaintext(
        object,
        BlockReader {
            blocks,
            current: Bytes::new(),
        },
    )?;
    let (mut digest, mut buffer, mut offset) = (Context::new(&SHA256), Vec::new(), 0);
    loop {
        let read = reader.by_ref().take(WRITE_BYTES).read_to_end(&mut buffer);
        if read.map_err(|error| read_error(&repository.location(&object.path()), offset, error))?
            == 0
        {
            break;
        }
        // The last bytes stay in the buffer, because they may be the checksum.
        let len = buffer.len().saturating_sub(SHA256_OUTPUT_LEN);
        digest.update(&buffer[..len]);
        file.write_all_at(&buffer[..len], offset)
            .map_err(ArchiveError::io("write", path))?;
        buffer.drain(..len);
        offset += len as u64;
        progress(len as u64);
    }
    if digest.finish().as_ref() != buffer {
        return Err(repository.corrupt(object, offset, "SHA-256 checksum mismatch"));
    }
    file.set_len(offset)
        .and_then(|()| file.sync_all())
        .map_err(ArchiveError::io("write", path))
}

struct BlockReader {
    blocks: Prefetch<Bytes>,
    current: Bytes,
}

impl Read for BlockReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() {
            self.current = self
                .blocks
                .next()
                .transpose()
                .map_err(io::Error::other)?
                .unwrap_or_default();
        }
        (&mut self.current).reader().read(buffer)
    }
}
