//! Decompresses a snapshot that is stored as gzip, zstd or zip, the format of k3s and RKE2.
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};

use flate2::bufread::MultiGzDecoder;

use super::locate::{Kind, Located, Packing, identify};

mod zip;

const BLOCK_BYTES: u64 = 1 << 20;

/// Passes each block of the database in the file to `write`, with its offset. The file's checksum is verified last.
/// `progress` receives the number of compressed bytes in each read.
pub fn unpack<E: From<io::Error>>(
    given: &Located,
    progress: &mut dyn FnMut(u64),
    write: &mut impl FnMut(&[u8], u64) -> Result<(), E>,
) -> Result<(), E> {
    let failed = |error: io::Error| {
        let cause = match error.kind() {
            io::ErrorKind::UnexpectedEof => "the file is truncated".to_owned(),
            _ => error.to_string(),
        };
        io::Error::other(format!(
            "failed to decompress {}: {cause}",
            given.path.display()
        ))
    };
    let Some(mut content) = open(given, progress).map_err(failed)? else {
        return Err(given.unexpected("a database").into());
    };
    let mut read_block = |block: &mut Vec<u8>| {
        block.clear();
        let read = content.by_ref().take(BLOCK_BYTES).read_to_end(block);
        read.map_err(failed)
    };
    let (mut block, mut len) = (Vec::new(), 0);
    read_block(&mut block)?;
    if identify(&block) != Kind::Database {
        return Err(given.unexpected("a database or a compressed one").into());
    }
    while !block.is_empty() {
        write(&block, len)?;
        len += block.len() as u64;
        read_block(&mut block)?;
    }
    Ok(())
}

/// Returns `None` for an unsupported format.
fn open<'a>(
    given: &Located,
    progress: &'a mut dyn FnMut(u64),
) -> io::Result<Option<Box<dyn Read + 'a>>> {
    let file = File::open(&given.path)?;
    // The handles share a position, which `zip::only_file` moves to the entry's data.
    let input = BufReader::with_capacity(
        128 << 10,
        Counted {
            file: file.try_clone()?,
            progress,
        },
    );
    Ok(Some(match given.kind {
        Kind::Packed(packing @ (Packing::Gzip | Packing::Zstd)) => decompress(packing, input)?,
        Kind::Packed(Packing::Zip) => zip::only_file(&file, input)?,
        _ => return Ok(None),
    }))
}

/// Decompresses gzip or zstd, the formats that need no seeking.
pub fn decompress<'a>(
    packing: Packing,
    input: impl BufRead + 'a,
) -> io::Result<Box<dyn Read + 'a>> {
    match packing {
        Packing::Gzip => Ok(Box::new(MultiGzDecoder::new(input))),
        Packing::Zstd => Ok(Box::new(zstd::Decoder::with_buffer(input)?)),
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

struct Counted<'a> {
    file: File,
    progress: &'a mut dyn FnMut(u64),
}

impl Read for Counted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        (self.progress)(read as u64);
        Ok(read)
    }
}
