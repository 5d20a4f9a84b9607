//! The last applied entry's fingerprint, which each commit stores as the engine's stamp (`docs/formats/repair.md`).
use varve_archive::Position;
use varve_backend::{Snapshot, Stamp};
use varve_mvcc::schema;
use varve_mvcc::store::WriteTxn;
use varve_proto::raftpb::{Entry, EntryType};

/// The first word of a stamp has the format in its lowest byte, and flags above it.
const FORMAT: u64 = 1;
const FROM_EMPTY: u64 = 1 << 8;

/// What a database records about the WAL that it was applied from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// The last applied entry. Its revision is 0.
    pub position: Position,
    /// 0 if an offline replay wrote last.
    pub cluster_id: u64,
    /// Whether the database began empty, and Varve has applied every entry since. Only then does a replay reproduce it.
    pub is_from_empty: bool,
}

impl Fingerprint {
    /// Returns `None` if another program wrote last, or if the applied index has changed without an entry.
    pub fn of(snapshot: &dyn Snapshot) -> Option<Self> {
        Self::read(snapshot).ok()?
    }

    /// Like [`of`](Self::of), for a caller that would skip a check if there is no fingerprint.
    pub fn read(snapshot: &dyn Snapshot) -> varve_backend::Result<Option<Self>> {
        let Some(found) = snapshot.stamp().and_then(Self::decode) else {
            return Ok(None);
        };
        let has = |key: &str, number: u64| {
            let value = snapshot.get(schema::META, key.as_bytes());
            value.map(|value| value.is_some_and(|value| value[..] == number.to_be_bytes()))
        };
        let Position { index, term, .. } = found.position;
        let is_current =
            has(schema::META_CONSISTENT_INDEX, index)? && has(schema::META_TERM, term)?;
        Ok(is_current.then_some(found))
    }

    pub fn decode(stamp: Stamp) -> Option<Self> {
        let (stamp, _) = stamp.split_trailer();
        let (&[head, cluster_id, index, term, hash], []) = stamp.as_bytes().as_chunks() else {
            return None;
        };
        let head = u64::from_le_bytes(head);
        (head & 0xff == FORMAT).then(|| Self {
            position: Position::from_words([index, term, hash].map(u64::from_le_bytes)),
            cluster_id: u64::from_le_bytes(cluster_id),
            is_from_empty: head & FROM_EMPTY != 0,
        })
    }

    fn encode(self) -> Stamp {
        let head = FORMAT | if self.is_from_empty { FROM_EMPTY } else { 0 };
        let [index, term, hash] = self.position.to_words();
        let words = [head, self.cluster_id, index, term, hash].map(u64::to_le_bytes);
        let mut bytes = [0; 40];
        bytes.copy_from_slice(words.as_flattened());
        Stamp::from_array(bytes)
    }
}

/// Follows the applied entries. A request is hashed only if it is the last one of a commit, or precedes another kind of entry.
#[derive(Debug, Default)]
pub(crate) struct Trail {
    hashed: Fingerprint,
    /// The last entry, if it is a request.
    request: Option<Entry>,
}

impl Trail {
    /// Continues from the fingerprint that a database has, if any.
    pub(crate) fn new(stored: Option<Fingerprint>, cluster_id: u64, is_empty: bool) -> Self {
        let stored = stored.unwrap_or(Fingerprint {
            is_from_empty: is_empty,
            ..Fingerprint::default()
        });
        Self {
            hashed: Fingerprint {
                cluster_id,
                ..stored
            },
            request: None,
        }
    }

    /// The database was replaced with another member's.
    pub(crate) fn restart(&mut self) {
        *self = Self::new(None, self.hashed.cluster_id, false);
    }

    /// Call this before each entry is applied or replayed.
    pub(crate) fn reach(&mut self, entry: &Entry) {
        let position = &mut self.hashed.position;
        if entry.index <= position.index {
            return;
        }
        let has_data = entry.data.as_ref().is_some_and(|data| !data.is_empty());
        if has_data && entry.r#type == EntryType::EntryNormal as i32 {
            self.request = Some(entry.clone());
        } else {
            let before = position.after(self.request.take().as_slice(), 0);
            *position = before.after(std::slice::from_ref(entry), 0);
        }
    }

    /// Makes the transaction's commit record the entry that was reached last.
    pub(crate) fn stamp(&self, txn: &mut WriteTxn<'_>) {
        let Some(request) = &self.request else {
            return txn.set_stamp(self.hashed.encode());
        };
        let seed = Fingerprint {
            position: Position::from_words([request.index, request.term, 0]),
            ..self.hashed
        };
        let payload = request.data.clone().unwrap_or_default();
        txn.defer_stamp(seed.encode(), payload, |seed, payload| {
            let mut found = Fingerprint::decode(seed).unwrap_or_default();
            found.position = found.position.of_request(payload);
            found.encode()
        });
    }
}
