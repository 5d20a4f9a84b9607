//! Session resumption for mTLS.
//!
//! A resumed handshake skips certificate verification. Each cached session therefore records the
//! CA bundle generation it was verified under and the time its chain expires. A stale session is
//! a cache miss, so the client falls back to a full handshake and can present a new certificate.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::pki_types::UnixTime;
use rustls::server::StoresServerSessions;

/// One connection's view of a listener's session cache.
#[derive(Debug)]
pub(super) struct Sessions {
    cache: Arc<dyn StoresServerSessions>,
    generation: [u8; 8],
    /// Unix time at which this client's chain expires; 0 until verified or resumed.
    expires: AtomicU64,
}

impl Sessions {
    pub(super) fn new(cache: Arc<dyn StoresServerSessions>, generation: u64) -> Self {
        Self {
            cache,
            generation: generation.to_be_bytes(),
            expires: AtomicU64::new(0),
        }
    }

    pub(super) fn expire_at(&self, time: u64) {
        self.expires.store(time, Ordering::Relaxed);
    }

    fn resume(&self, stored: &[u8]) -> Option<Vec<u8>> {
        let (expires, session) = stored.strip_prefix(&self.generation)?.split_first_chunk()?;
        let expires = u64::from_be_bytes(*expires);
        if UnixTime::now().as_secs() >= expires {
            return None;
        }
        // Tickets issued on a resumed connection inherit the original expiry.
        self.expire_at(expires);
        Some(session.to_vec())
    }
}

impl StoresServerSessions for Sessions {
    fn put(&self, key: Vec<u8>, session: Vec<u8>) -> bool {
        let expires = self.expires.load(Ordering::Relaxed).to_be_bytes();
        self.cache
            .put(key, [&self.generation[..], &expires, &session].concat())
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.resume(&self.cache.get(key)?)
    }

    fn take(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.resume(&self.cache.take(key)?)
    }

    fn can_cache(&self) -> bool {
        self.cache.can_cache()
    }
}

#[cfg(test)]
mod tests;
