//! The name of a bucket, fixed at compile time.

/// A named, ordered keyspace in an engine.
///
/// The name is static. For a name that is known only at run time, use
/// [`Snapshot::scan_bucket_name`](crate::Snapshot::scan_bucket_name).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Bucket(&'static str);

impl Bucket {
    /// Names a bucket. Engines reject an empty name on commit.
    pub const fn new(name: &'static str) -> Self {
        Self(name)
    }

    /// The name.
    pub const fn name(self) -> &'static str {
        self.0
    }

    /// The name as the engine stores it.
    pub const fn as_bytes(self) -> &'static [u8] {
        self.0.as_bytes()
    }
}

impl std::fmt::Display for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}
