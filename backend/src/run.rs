//! Many puts in one buffer.
use bytes::Bytes;

/// Puts with strictly ascending keys, packed into one buffer, for [`Guard::put_run`](crate::Guard::put_run).
#[derive(Clone, Debug, Default)]
pub struct Run {
    data: Vec<u8>,
    /// The offsets at which each row's key and value end.
    ends: Vec<(usize, usize)>,
}

impl Run {
    /// An empty run with capacity for `rows` rows whose keys and values total `bytes`. It grows as needed.
    pub fn with_capacity(rows: usize, bytes: usize) -> Self {
        Self {
            data: Vec::with_capacity(bytes),
            ends: Vec::with_capacity(rows),
        }
    }

    /// Appends a row. Its key must be greater than the previous one.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.data.extend_from_slice(key);
        let key_end = self.data.len();
        self.data.extend_from_slice(value);
        self.ends.push((key_end, self.data.len()));
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether the run has no rows.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn into_rows(self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let data = Bytes::from(self.data);
        let mut start = 0;
        self.ends.into_iter().map(move |(key_end, end)| {
            let key = data.slice(std::mem::replace(&mut start, end)..key_end);
            (key, data.slice(key_end..end))
        })
    }
}
