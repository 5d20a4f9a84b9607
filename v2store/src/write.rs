//! The arguments of writes.
use crate::text::Text;
use crate::time::Time;

/// The content to write at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A key with this value.
    Value(Text),
    /// An empty directory.
    Dir,
}

impl<T: Into<Text>> From<T> for Content {
    fn from(value: T) -> Self {
        Self::Value(value.into())
    }
}

/// The TTL of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The expiration time, or `None` for no TTL.
    pub time: Option<Time>,
    /// Whether to refresh only the TTL. The value is kept, and watchers are not notified.
    pub refresh: bool,
}

impl Expiry {
    /// No TTL.
    pub const NEVER: Self = Self {
        time: None,
        refresh: false,
    };

    /// Expires at `time`.
    pub fn at(time: Time) -> Self {
        Self {
            time: Some(time),
            refresh: false,
        }
    }
}

/// The condition of a compare-and-swap or compare-and-delete. Every field that is set must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expected {
    /// The value that the key must have.
    pub value: Option<Text>,
    /// The modified index that the key must have.
    pub modified_index: Option<u64>,
}

impl Expected {
    /// `Err` holds what a client is told of the difference.
    pub(crate) fn check(&self, value: &Text, modified_index: u64) -> Result<(), Text> {
        let mut differences: Vec<Vec<u8>> = Vec::new();
        if let Some(expected) = self.value.as_ref().filter(|expected| *expected != value) {
            let parts = [b"[", expected.as_bytes(), b" != ", value.as_bytes(), b"]"];
            differences.push(parts.concat());
        }
        if let Some(expected) = self.modified_index.filter(|index| *index != modified_index) {
            differences.push(format!("[{expected} != {modified_index}]").into_bytes());
        }
        if differences.is_empty() {
            Ok(())
        } else {
            Err(differences.join(&b' ').into())
        }
    }
}
