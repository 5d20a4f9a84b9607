//! Reads a leaf that is only in the file. Building its node would decode every entry, and a reader usually needs few.

use smallvec::SmallVec;

use super::{KeyParts, MAX_ENTRIES, Value};
use crate::index::keys::EncodedKeys;
use crate::index::page::Page;
use crate::index::pager::{Loaded, NODE_BYTES, Pager};
use crate::revision::Revision;
use crate::varint::Input;

/// A value and its weight, if the key exists.
pub(super) type Lookup<V> = Option<(V, u32)>;

/// Reads a weight and a value.
#[inline]
pub(super) fn decode_entry<V: Value>(
    page: &Page,
    previous: &mut Revision,
    input: &mut Input<'_>,
) -> Option<(V, u32)> {
    let weight = input.fitting()?;
    Some((
        V::decode(page.span.written, weight != 0, previous, input)?,
        weight,
    ))
}

/// The key and the encoded entry of each change. [`Page::decode`] has checked their framing.
pub(super) fn changes(page: &Page) -> impl Iterator<Item = (&[u8], Input<'_>)> {
    let mut input = Input(&page.buffer);
    std::iter::from_fn(move || {
        Some((
            (!input.is_empty()).then(|| input.bytes())??,
            Input(input.bytes()?),
        ))
    })
}

pub(super) fn buffered<'p>(page: &'p Page, key: &[u8]) -> Option<Input<'p>> {
    changes(page).find_map(|(changed, entry)| (changed == key).then_some(entry))
}

/// A position among encoded entries. Each one's revision is relative to the previous one's.
#[derive(Clone, Copy)]
struct Cursor<'a> {
    input: Input<'a>,
    previous: Revision,
}

impl<'a> Cursor<'a> {
    fn new(input: Input<'a>) -> Self {
        let previous = Revision::default();
        Self { input, previous }
    }

    #[inline]
    fn skip<V: Value>(mut self, entries: usize) -> Option<Self> {
        for _ in 0..entries {
            self.input.number()?;
            V::skip(&mut self.previous, &mut self.input)?;
        }
        Some(self)
    }

    /// The entry's value and weight.
    fn decode<V: Value>(mut self, page: &Page) -> Option<(V, u32)> {
        decode_entry(page, &mut self.previous, &mut self.input)
    }
}

/// Looks up `key` in the buffer, and then in the encoded leaf.
pub(super) fn probe<V: Value>(page: &Page, key: &[u8], pager: &Pager) -> Loaded<Lookup<V>> {
    if let Some(entry) = buffered(page, key) {
        return pager.verified(Cursor::new(entry).decode(page)).map(Some);
    }
    search(page, key, pager)
}

/// Looks up a key that is not in the buffer.
pub(super) fn search<V: Value>(page: &Page, key: &[u8], pager: &Pager) -> Loaded<Lookup<V>> {
    let scratch = &mut [0; NODE_BYTES];
    let bytes = pager.read_node(page.extent, scratch)?;
    let mut input = Input(&bytes);
    let keys = pager.verified(EncodedKeys::parse(&mut input, MAX_ENTRIES))?;
    let Ok(position) = keys.search(key) else {
        return Ok(None);
    };
    let entry = Cursor::new(input).skip::<V>(position);
    pager
        .verified(entry.and_then(|entry| entry.decode(page)))
        .map(Some)
}

/// Where an entry is encoded.
#[derive(Clone, Copy)]
enum Source<'a> {
    /// At this position in the leaf.
    Leaf(usize),
    Buffer(Input<'a>),
}

/// The entries of a key range in one leaf, including buffered ones.
#[derive(Default)]
pub(super) struct Selection<'a> {
    entries: SmallVec<[(KeyParts<'a>, Source<'a>); MAX_ENTRIES]>,
    /// The cursors from position `first` on. They are found on demand, because most ranges end before their leaf does.
    cursors: SmallVec<[Cursor<'a>; MAX_ENTRIES]>,
    first: usize,
}

impl<'a> Selection<'a> {
    /// Selects the entries from `start` to `end`. Returns the number of entries before them, or `None` if the leaf is invalid.
    pub(super) fn fill<V: Value>(
        &mut self,
        page: &'a Page,
        mut input: Input<'a>,
        [start, end]: [Option<&[u8]>; 2],
    ) -> Option<usize> {
        let keys = EncodedKeys::parse(&mut input, MAX_ENTRIES)?;
        let position = |key| keys.search(key).unwrap_or_else(|i| i);
        self.first = start.map_or(0, position);
        self.cursors.push(Cursor::new(input).skip::<V>(self.first)?);
        let entries = &mut self.entries;
        entries.extend((self.first..end.map_or(keys.len(), position)).map(|i| {
            let [prefix, suffix] = keys.parts(i);
            (KeyParts { prefix, suffix }, Source::Leaf(i))
        }));
        let mut before = self.first;
        for (key, entry) in changes(page) {
            if start.is_some_and(|start| key < start) {
                before += usize::from(keys.search(key).is_err());
            } else if end.is_none_or(|end| key < end) {
                let entry = (KeyParts::whole(key), Source::Buffer(entry));
                match entries.binary_search_by(|(other, _)| other.compare(key)) {
                    Ok(i) => entries[i] = entry,
                    Err(i) => entries.insert(i, entry),
                }
            }
        }
        (before + entries.len() <= page.counts.keys).then_some(before)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The key, value and weight of selected entry `i`, or `None` if the leaf is invalid.
    pub(super) fn decode<V: Value>(
        &mut self,
        i: usize,
        page: &Page,
    ) -> Option<(KeyParts<'a>, V, u32)> {
        let (key, source) = self.entries[i];
        let cursor = match source {
            Source::Buffer(entry) => Cursor::new(entry),
            Source::Leaf(position) => {
                while self.first + self.cursors.len() <= position {
                    let next = self.cursors.last()?.skip::<V>(1)?;
                    self.cursors.push(next);
                }
                self.cursors[position - self.first]
            }
        };
        let (value, weight) = cursor.decode(page)?;
        Some((key, value, weight))
    }
}
