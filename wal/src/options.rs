//! What the owner of a log decides about it.

/// Options for writing a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalOptions {
    /// The size at which a segment is rotated. It is checked after each write.
    pub segment_size_bytes: u64,
    /// Zero-fills the next segment in advance, so that a sync has no extents to convert and is up to two fifths faster
    /// (`docs/formats/wal.md`). This doubles the bytes written for appends of up to 32 KiB. Larger appends cause no
    /// filling. Without this option, the space is only reserved.
    pub prefill: bool,
    /// Disables syncing. A power failure or OS crash can then lose or corrupt any record.
    pub unsafe_no_fsync: bool,
    /// Prepares the next segment on demand on the calling thread, instead of in the background. This makes the
    /// order of disk operations deterministic, for tests and simulation.
    pub inline_pipeline: bool,
}

impl Default for WalOptions {
    /// etcd's segments of 64,000,000 bytes, synced, and zero-filled ahead.
    fn default() -> Self {
        Self {
            segment_size_bytes: 64_000_000,
            prefill: true,
            unsafe_no_fsync: false,
            inline_pipeline: false,
        }
    }
}
