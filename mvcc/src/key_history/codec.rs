//! A write as the index file stores it (`docs/formats/index.md`).

use super::Entry;
use crate::revision::Revision;
use crate::varint::{self, Input};

const TOMBSTONE: u64 = 0;
/// Set in the flags of every put.
const PUT: u64 = 1;
const UNLEASED: u64 = 2;
/// The version and the creation revision follow. Otherwise, the put created the key.
const OVERWRITE: u64 = 4;
/// This number plus a length replaces the flags of an unleased put that created its key. The value follows.
const WITH_VALUE: u64 = 8;

impl Entry {
    /// Appends the write. Its revision is stored relative to `previous`, which it then replaces.
    #[inline]
    pub(crate) fn encode(&self, previous: &mut Revision, out: &mut Vec<u8>) {
        let Revision { main, sub } = self.revision;
        varint::put_signed(out, main.wrapping_sub(previous.main));
        varint::put_signed(out, sub.wrapping_sub(previous.sub));
        *previous = self.revision;
        if self.is_tombstone() {
            return varint::put(out, TOMBSTONE);
        }
        if let Some(value) = self.value() {
            varint::put(out, WITH_VALUE + value.len() as u64);
            return out.extend_from_slice(value);
        }
        let flags = if self.unleased { PUT | UNLEASED } else { PUT };
        if (self.created, self.version) == (main, 1) {
            return varint::put(out, flags);
        }
        varint::put(out, flags | OVERWRITE);
        varint::put(out, self.version.cast_unsigned());
        varint::put_signed(out, main.wrapping_sub(self.created));
    }

    #[inline]
    pub(crate) fn decode(previous: &mut Revision, input: &mut Input<'_>) -> Option<Self> {
        let main = previous.main.wrapping_add(input.signed()?);
        let revision = Revision::new(main, previous.sub.wrapping_add(input.signed()?));
        *previous = revision;
        let flags = input.number()?;
        if main < 0 || revision.sub < 0 {
            return None;
        }
        if let Some(len) = flags.checked_sub(WITH_VALUE) {
            let value = input.take(len.try_into().ok()?)?;
            let entry = Self::put(revision, main, 1)
                .with_unleased(true)
                .with_value(value);
            return entry.value.map(|_| entry);
        }
        let entry = match flags & !UNLEASED {
            _ if flags == TOMBSTONE => Self::tombstone(revision),
            PUT => Self::put(revision, main, 1),
            kind if kind == PUT | OVERWRITE => {
                let version = input.fitting()?;
                Self::put(revision, main.wrapping_sub(input.signed()?), version)
            }
            _ => return None,
        };
        Some(entry.with_unleased(flags & UNLEASED != 0))
    }
}
