//! PEM decoding with the tolerance of Go's `encoding/pem`.
//!
//! The PEM crates fail on a malformed block or trust its label. etcd skips such a block (a
//! commented-out certificate, for example) and identifies keys by their content.
use std::fmt;

use base64::Engine as _;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// One decoded PEM block.
pub struct PemBlock {
    label: String,
    der: Vec<u8>,
    encrypted: bool,
}

// The content may be a private key.
impl fmt::Debug for PemBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PemBlock")
            .field("label", &self.label)
            .finish_non_exhaustive()
    }
}

impl PemBlock {
    /// Decodes the well-formed blocks in `text` and skips everything else.
    pub fn decode_all(text: &[u8]) -> Vec<Self> {
        let text = String::from_utf8_lossy(text);
        let mut blocks = Vec::new();
        let mut open: Option<(&str, Vec<&str>)> = None;
        for line in text.lines().map(str::trim_ascii_end) {
            if let Some(rest) = line.strip_prefix("-----BEGIN ") {
                open = rest.strip_suffix("-----").map(|label| (label, Vec::new()));
            } else if let Some(rest) = line.strip_prefix("-----END ") {
                if let Some((label, lines)) = open.take()
                    && rest.strip_suffix("-----") == Some(label)
                {
                    blocks.extend(Self::decode(label, &lines));
                }
            } else if let Some((_, lines)) = &mut open {
                lines.push(line);
            }
        }
        blocks
    }

    fn decode(label: &str, lines: &[&str]) -> Option<Self> {
        let header_count = lines.iter().take_while(|line| line.contains(':')).count();
        let (headers, body) = lines.split_at(header_count);
        let der = BASE64
            .decode(body.concat().replace([' ', '\t', '\r'], ""))
            .ok()?;
        Some(Self {
            label: label.to_owned(),
            der,
            encrypted: label.starts_with("ENCRYPTED ")
                || headers.iter().any(|header| header.starts_with("DEK-Info")),
        })
    }

    /// The text after `BEGIN`, such as `CERTIFICATE`.
    pub fn label(&self) -> &str {
        &self.label
    }

    /// The decoded content.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// Whether the block is labelled as a private key, in any encoding.
    pub fn is_private_key(&self) -> bool {
        self.label == "PRIVATE KEY" || self.label.ends_with(" PRIVATE KEY")
    }

    /// Whether the content is protected by a passphrase.
    pub fn is_encrypted(&self) -> bool {
        self.encrypted
    }
}

/// Counts the blocks that begin in `text` but do not decode, as in a partly written file.
pub(crate) fn count_malformed(text: &[u8]) -> usize {
    let lines = text.split(|&byte| byte == b'\n');
    let begun = lines.filter(|line| line.starts_with(b"-----B")).count();
    begun - PemBlock::decode_all(text).len()
}
