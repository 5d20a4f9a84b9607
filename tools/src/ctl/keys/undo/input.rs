//! Opens a file of JSON records as UTF-8, however it is compressed or encoded.
use std::io::{self, BufRead, BufReader, Cursor, Read};

use anyhow::{Result, bail};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use encoding_rs_rw::{DecodingReader, MalformedError};
use varve_state::directory::locate::{HEAD_BYTES, Kind, Packing, identify};
use varve_state::directory::packed::decompress;

pub(super) type Input<'a> = Box<dyn BufRead + 'a>;

/// Fails if the content is in another format that the tools know.
pub(super) fn open<'a>(input: impl Read + 'a) -> Result<Input<'a>> {
    let (mut head, mut rest) = split_head(Box::new(BufReader::new(input)))?;
    if let Kind::Packed(packing @ (Packing::Gzip | Packing::Zstd)) = identify(&head) {
        let content = decompress(packing, Cursor::new(head).chain(rest))?;
        (head, rest) = split_head(Box::new(BufReader::new(content)))?;
    }
    let (encoding, mark) = match head[..] {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            bail!("it is UTF-32; convert it to UTF-8")
        }
        _ if let Some(marked) = Encoding::for_bom(&head) => marked,
        [b'{' | b'[', 0, ..] => (UTF_16LE, 0),
        [0, b'{' | b'[', ..] => (UTF_16BE, 0),
        // A value could look like the signature of another format.
        [b'{' | b'[', ..] => (UTF_8, 0),
        _ => reject_other_format(identify(&head)).map(|()| (UTF_8, 0))?,
    };
    head.drain(..mark);
    let input = Box::new(Cursor::new(head).chain(rest));
    if encoding == UTF_8 {
        return Ok(input);
    }
    let decoder = encoding.new_decoder_without_bom_handling();
    let text = Utf16Reader(DecodingReader::new(input, decoder));
    Ok(Box::new(BufReader::new(text)))
}

fn split_head(mut input: Input<'_>) -> io::Result<(Vec<u8>, Input<'_>)> {
    let mut head = Vec::new();
    (&mut input)
        .take(HEAD_BYTES as u64)
        .read_to_end(&mut head)?;
    Ok((head, input))
}

fn reject_other_format(kind: Kind) -> Result<()> {
    let advice = match kind {
        Kind::Empty | Kind::Unknown => return Ok(()),
        Kind::Database => "; to copy its keys, pass its path to `varvectl undo '' --prefix --from`",
        Kind::WalSegment => "; `etcd-dump-wal --deleted` lists its deleted keys",
        Kind::Packed(Packing::Age) => "; decrypt it first",
        Kind::Packed(_) => "; unpack it first",
        _ => "",
    };
    bail!("it is {}, not JSON{advice}", kind.description())
}

/// Names the encoding in the decoder's error. Windows PowerShell writes UTF-16.
struct Utf16Reader<'a>(DecodingReader<Input<'a>>);

impl Read for Utf16Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0
            .read(buffer)
            .map_err(|error| match MalformedError::wrapped_in(&error) {
                Some(_) => io::Error::other("invalid UTF-16"),
                None => error,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte at a time, as a pipe may.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            (&mut self.0).take(1).read(buffer)
        }
    }

    #[test]
    fn utf16_may_be_split_anywhere_but_must_be_complete() {
        let text = "[\u{e9}\u{1f600}".repeat(HEAD_BYTES);
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let read = |bytes| io::read_to_string(open(Trickle(bytes)).unwrap());
        assert_eq!(read(&bytes).unwrap(), text);
        for missing in 1..4 {
            let error = read(&bytes[..bytes.len() - missing]).unwrap_err();
            assert_eq!(error.to_string(), "invalid UTF-16");
        }
    }
}
