//! The operations that every database implements.

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
pub type Key = [u8; 16];

/// A durable write has been synced when it returns. A buffered write is atomic, but only in memory until `flush`.
///
/// Reads return a checksum of the data, which must be equal for all databases.
pub trait Contender {
    fn put(&self, key: &Key, value: &[u8], durable: bool) -> Result<()>;
    /// One durable transaction.
    fn put_many(&self, keys: &[Key], value: &[u8]) -> Result<()>;
    /// One buffered transaction that reads two keys and exchanges their values.
    fn swap(&self, a: &Key, b: &Key) -> Result<()>;
    fn flush(&self) -> Result<()>;
    /// Reads the latest state, without reusing a snapshot.
    fn get(&self, key: &Key) -> Result<u64>;
    fn scan(&self, start: &Key, end: &Key) -> Result<u64>;
}

pub const MISSING: &str = "a key is missing";

pub fn checksum(value: &[u8]) -> u64 {
    value.len() as u64 + u64::from(value[0]) + u64::from(value[value.len() - 1])
}
