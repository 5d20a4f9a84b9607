//! The operations that every database implements.

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
pub type Key = [u8; 24];
pub type Value = [u8; 150];

/// A durable write has been synced when it returns. A buffered write is atomic, but not synced until `flush`.
///
/// Reads return a checksum of the data, which must be equal for all databases. Dropping a database closes it.
pub trait Contender: Sync {
    /// One transaction.
    fn put(&self, pairs: &[(Key, Value)], durable: bool) -> Result<()>;
    /// One durable, serializable transaction that reads a value and writes it back with its first byte incremented.
    fn increment(&self, key: &Key) -> Result<()>;
    fn flush(&self) -> Result<()>;
    /// Reads the latest state, without reusing a snapshot. A missing key has the checksum 0.
    fn get(&self, key: &Key) -> Result<u64>;
    fn scan(&self, start: &Key, limit: usize) -> Result<u64>;
}

pub fn checksum(value: &[u8]) -> u64 {
    value.len() as u64 + u64::from(value[0]) + u64::from(value[value.len() - 1])
}

pub fn incremented(value: Option<&[u8]>) -> Result<Value> {
    let mut value: Value = value.ok_or("a key is missing")?.try_into()?;
    value[0] = value[0].wrapping_add(1);
    Ok(value)
}
