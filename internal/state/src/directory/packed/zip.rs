//! Reads the only file of a zip archive.
use std::fs::File;
use std::io::{self, BufRead, Read, Seek as _, SeekFrom};

use flate2::bufread::DeflateDecoder;
use rawzip::{CompressionMethod, ErrorKind, MAX_CENTRAL_DIRECTORY_RECORD_SIZE, ZipArchive};

/// Decompresses the archive's only file from `input`, which shares its position with `file`. Directories are ignored.
///
/// A read fails as soon as the content exceeds its declared size, and the last read fails if the checksum is wrong.
pub(super) fn only_file<'a>(
    mut file: &File,
    input: impl BufRead + 'a,
) -> io::Result<Box<dyn Read + 'a>> {
    let mut buffer = vec![0; MAX_CENTRAL_DIRECTORY_RECORD_SIZE];
    let archive = ZipArchive::from_seekable(file, &mut buffer).map_err(to_io)?;
    let mut entries = archive.entries(&mut buffer);
    let (mut count, mut last) = (0_u64, None);
    while let Some(entry) = entries.next_entry().map_err(to_io)? {
        if !entry.is_dir() {
            count += 1;
            last = Some((entry.wayfinder(), entry.flags(), entry.compression_method()));
        }
    }
    let (1, Some((location, flags, method))) = (count, last) else {
        return Err(unsupported(&format!("has {count} files instead of one")));
    };
    if flags.is_encrypted() {
        return Err(unsupported("is encrypted"));
    }
    let entry = archive.get_entry(location).map_err(to_io)?;
    let (start, end) = entry.compressed_data_range();
    file.seek(SeekFrom::Start(start))?;
    let input = input.take(end - start);
    match method {
        CompressionMethod::STORE => Ok(Box::new(entry.verifying_reader(input))),
        CompressionMethod::DEFLATE => {
            Ok(Box::new(entry.verifying_reader(DeflateDecoder::new(input))))
        }
        _ => Err(unsupported(&format!(
            "uses compression method {}",
            method.as_u16()
        ))),
    }
}

fn unsupported(what: &str) -> io::Error {
    io::Error::other(format!(
        "the zip archive {what}; extract the snapshot with unzip"
    ))
}

fn to_io(error: rawzip::Error) -> io::Error {
    match error.into_kind() {
        ErrorKind::IO(error) => error,
        ErrorKind::MissingEndOfCentralDirectory | ErrorKind::Eof => {
            io::ErrorKind::UnexpectedEof.into()
        }
        cause => io::Error::other(format!("the zip archive is corrupt: {cause}")),
    }
}
