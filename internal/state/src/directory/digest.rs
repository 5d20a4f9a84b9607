//! The SHA-256 digest that `snapshot save` appends to a database.
use std::io;

use sha2::{Digest as _, Sha256};
use varve_vfs::File;

/// A database's length is a multiple of this.
const SECTOR_BYTES: u64 = 512;
/// Up to 0.4, a larger database grew by a thirty-second of its pages, which is only a multiple of 128 bytes.
const UNALIGNED_FROM_BYTES: u64 = 32 << 20;
const UNALIGNED_UNIT_BYTES: u64 = 128;
const DIGEST_BYTES: u64 = 32;
const BLOCK_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Digest {
    /// The file has the length of a plain database.
    Absent,
    /// The file has the length of neither a database nor a snapshot.
    Incomplete {
        file_bytes: u64,
    },
    Good,
    Mismatch {
        stored: String,
        found: String,
    },
}

impl Digest {
    pub fn is_in_file_of(file_bytes: u64) -> bool {
        file_bytes % SECTOR_BYTES == DIGEST_BYTES
    }

    /// Reads the file only if it has a digest. `progress` receives the size of each block.
    pub fn verify(file: &dyn File, progress: &mut dyn FnMut(u64)) -> io::Result<Self> {
        match file.len()? {
            len if Self::is_in_file_of(len) => Self::copy(file, &mut |block| {
                progress(block.len() as u64);
                Ok(())
            }),
            len => Ok(Self::missing(len)),
        }
    }

    /// Passes the file without its digest to `write`, and verifies those same bytes.
    pub fn copy<E: From<io::Error>>(
        file: &dyn File,
        write: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<Self, E> {
        let len = file.len()?;
        let mut hasher = Self::is_in_file_of(len).then(Sha256::new);
        let end = len - hasher.as_ref().map_or(0, |_| DIGEST_BYTES);
        let mut buffer = vec![0; BLOCK_BYTES];
        for at in (0..end).step_by(BLOCK_BYTES) {
            let left = usize::try_from(end - at).unwrap_or(usize::MAX);
            let block = &mut buffer[..left.min(BLOCK_BYTES)];
            file.read_exact_at(block, at)?;
            if let Some(hasher) = &mut hasher {
                hasher.update(&*block);
            }
            write(block)?;
        }
        let Some(hasher) = hasher else {
            return Ok(Self::missing(len));
        };
        let mut stored = [0; 32];
        file.read_exact_at(&mut stored, end)?;
        let hex = |bytes: &[u8]| {
            bytes
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<Vec<_>>()
                .concat()
        };
        let (stored, found) = (hex(&stored), hex(&hasher.finalize()));
        if stored == found {
            return Ok(Self::Good);
        }
        Ok(Self::Mismatch { stored, found })
    }

    fn missing(file_bytes: u64) -> Self {
        let unit = if file_bytes > UNALIGNED_FROM_BYTES {
            UNALIGNED_UNIT_BYTES
        } else {
            SECTOR_BYTES
        };
        if file_bytes.is_multiple_of(unit) {
            Self::Absent
        } else {
            Self::Incomplete { file_bytes }
        }
    }

    /// Whether the digest matches; `None` if there is none.
    pub fn matches(&self) -> Option<bool> {
        match self {
            Self::Good => Some(true),
            Self::Mismatch { .. } => Some(false),
            Self::Absent | Self::Incomplete { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_database_of_an_earlier_release_is_not_taken_for_a_truncated_one() {
        let need = 10_001 * 4096;
        assert_eq!(Digest::missing(need + need / 32), Digest::Absent);
        for file_bytes in [need + 31, 4096 + 128] {
            assert_eq!(
                Digest::missing(file_bytes),
                Digest::Incomplete { file_bytes }
            );
        }
    }
}
