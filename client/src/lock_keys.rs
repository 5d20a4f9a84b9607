//! The lock and election keys that a client is using.
//!
//! A key consists of a name and a lease ID, so all sessions of one lease share it.
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

/// Only the holder of this mutex may use the key.
pub(crate) type KeyLock = Arc<tokio::sync::Mutex<KeyState>>;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct KeyState {
    /// The create revision of a key whose delete has an unknown outcome. The next user must not adopt that key.
    pub(crate) deleting: Option<i64>,
    /// An unconditional delete may still be applied, so the key must not be put again.
    pub(crate) is_retired: bool,
}

#[derive(Debug, Default)]
pub(crate) struct LockKeys(Mutex<HashMap<Bytes, KeyLock>>);

impl LockKeys {
    /// `key` includes its namespace.
    pub(crate) fn get(&self, key: Bytes) -> KeyLock {
        let mut keys = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Pruning only a full table, and leaving it half empty, takes amortized constant time.
        if keys.len() == keys.capacity() {
            keys.retain(|_, lock| {
                Arc::strong_count(lock) > 1
                    || lock
                        .try_lock()
                        .is_ok_and(|state| *state != KeyState::default())
            });
            let in_use = keys.len();
            keys.reserve(in_use);
        }
        Arc::clone(keys.entry(key).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_keys_are_forgotten() {
        let keys = LockKeys::default();
        let used = keys.get("used".into());
        keys.get("retired".into()).try_lock().unwrap().is_retired = true;
        keys.get("deleting".into()).try_lock().unwrap().deleting = Some(7);
        for n in 0..1000 {
            keys.get(n.to_string().into());
        }
        assert!(keys.0.lock().unwrap().len() < 100);
        assert!(Arc::ptr_eq(&used, &keys.get("used".into())));
        assert!(keys.get("retired".into()).try_lock().unwrap().is_retired);
        let deleting = keys.get("deleting".into());
        assert_eq!(deleting.try_lock().unwrap().deleting, Some(7));
    }
}
