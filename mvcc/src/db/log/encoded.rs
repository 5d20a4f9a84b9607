//! Encodes a revision's writes as the `txn` field of etcd's `InternalRaftRequest`, without building its messages.

/// The tags of fields with a length: `InternalRaftRequest.txn`, `TxnRequest.success`, `RequestOp.request_put` and
/// `request_delete_range`, and a request's `key` and `value`.
const TXN: u8 = 6 << 3 | 2;
const SUCCESS: u8 = 2 << 3 | 2;
const PUT: u8 = 2 << 3 | 2;
const DELETE: u8 = 3 << 3 | 2;
const KEY: u8 = 1 << 3 | 2;
const VALUE: u8 = 2 << 3 | 2;
/// The tag of `PutRequest.lease`.
const LEASE: u8 = 3 << 3;

/// The space in front for the transaction's tag and length.
const HEAD_BYTES: usize = 11;
/// Enough for the tags and lengths of most writes, and for the request's other fields.
const WRITE_OVERHEAD_BYTES: usize = 32;
const TRAILER_BYTES: usize = 64;

#[derive(Debug)]
pub(in crate::db) struct EncodedWrites(Vec<u8>);

/// The size of a field with this number, or with a length of this number but without its data.
fn field_len(number: u64) -> u64 {
    2 + u64::from((number | 1).ilog2() / 7)
}

fn push_field(out: &mut Vec<u8>, tag: u8, mut number: u64) {
    out.push(tag);
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

impl EncodedWrites {
    /// With space for `count` writes whose keys and values total `bytes`.
    pub(in crate::db) fn with_capacity(count: usize, bytes: usize) -> Self {
        let overhead = HEAD_BYTES + count * WRITE_OVERHEAD_BYTES + TRAILER_BYTES;
        let mut buffer = Vec::with_capacity(overhead + bytes);
        buffer.resize(HEAD_BYTES, 0);
        Self(buffer)
    }

    /// Adds a put, or a deletion if there is no value.
    pub(in crate::db) fn push(&mut self, key: &[u8], value: Option<&[u8]>, lease: i64) {
        let (out, lease) = (&mut self.0, lease.cast_unsigned());
        // Protobuf omits empty and zero fields.
        let fields = [(KEY, key), (VALUE, value.unwrap_or_default())];
        let fields = fields.into_iter().filter(|(_, bytes)| !bytes.is_empty());
        let lease = Some(lease).filter(|lease| *lease != 0 && value.is_some());
        let lens = fields.clone().map(|(_, bytes)| bytes.len() as u64);
        let len = lens.map(|len| field_len(len) + len).sum::<u64>() + lease.map_or(0, field_len);
        push_field(out, SUCCESS, field_len(len) + len);
        push_field(out, if value.is_some() { PUT } else { DELETE }, len);
        for (tag, bytes) in fields {
            push_field(out, tag, bytes.len() as u64);
            out.extend_from_slice(bytes);
        }
        if let Some(lease) = lease {
            push_field(out, LEASE, lease);
        }
    }

    /// The request, whose other fields `append` adds.
    #[cfg_attr(
        not(feature = "btree"),
        expect(dead_code, reason = "only a B+tree has a log")
    )]
    pub(super) fn finish(mut self, append: impl FnOnce(&mut Vec<u8>)) -> bytes::Bytes {
        let mut head = Vec::with_capacity(HEAD_BYTES);
        push_field(&mut head, TXN, (self.0.len() - HEAD_BYTES) as u64);
        let start = HEAD_BYTES - head.len();
        self.0[start..HEAD_BYTES].copy_from_slice(&head);
        append(&mut self.0);
        bytes::Bytes::from(self.0).slice(start..)
    }
}
