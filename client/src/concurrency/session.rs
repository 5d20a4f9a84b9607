//! A process as the others see it: a lease that lives while the process does.
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use varve_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};

use crate::client::Client;
use crate::error::Error;
use crate::lease::KeepAlive;
use crate::rpc::status::{Code, Status};

/// The TTL assumed for an existing lease, as in etcd's client.
const DEFAULT_TTL: Duration = Duration::from_mins(1);

/// A lease that is kept alive until the last clone is dropped. Locks and candidates end with it.
///
/// ```no_run
/// # async fn example(client: varve_client::Client) -> Result<(), varve_client::Error> {
/// use varve_client::{Mutex, Session};
///
/// let session = Session::new(&client, 10).await?;
/// let lock = Mutex::new(&session, "jobs/nightly").lock().await?;
/// tokio::select! {
///     () = lock.lost() => println!("the lock may have been lost"),
///     () = work() => lock.unlock().await?,
/// }
/// # Ok(())
/// # }
/// # async fn work() {}
/// ```
#[derive(Clone, Debug)]
pub struct Session(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    client: Client,
    lease: i64,
    ttl: Duration,
    /// `None` once the session is closed.
    kept: watch::Sender<Option<KeepAlive>>,
}

impl Session {
    /// Grants a lease and keeps it alive. If the process dies, its locks stay held until the lease expires. A
    /// typical TTL is 10 to 60 seconds.
    pub async fn new(client: &Client, ttl_seconds: i64) -> Result<Self, Error> {
        let grant = LeaseGrantRequest {
            ttl: ttl_seconds,
            id: 0,
        };
        let lease = client.lease_grant(grant).await?;
        let ttl = Duration::from_secs(lease.ttl.unsigned_abs());
        let session = Self::start(client, lease.id, ttl);
        // Until the first renewal, `ended` would not know when the lease expires.
        session.renewed_beyond(Instant::now()).await?;
        Ok(session)
    }

    /// Creates a session from an existing lease.
    ///
    /// Sessions of one lease use the same lock and election keys. Within a client and its clones, they take turns like
    /// users of one session. Separate clients cannot exclude each other with one lease.
    pub fn with_lease(client: &Client, lease: i64) -> Self {
        Self::start(client, lease, DEFAULT_TTL)
    }

    fn start(client: &Client, lease: i64, ttl: Duration) -> Self {
        Self(Arc::new(Inner {
            client: client.clone(),
            lease,
            ttl,
            kept: watch::Sender::new(Some(client.keep_alive(lease))),
        }))
    }

    /// The session's client.
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// The lease ID. Keys attached to it are deleted when the lease ends.
    pub fn lease(&self) -> i64 {
        self.0.lease
    }

    /// Waits until the lease is revoked, has expired or may have expired. Other clients may then hold the session's
    /// locks.
    pub async fn ended(&self) {
        let mut closed = self.0.kept.subscribe();
        let Some(end) = closed.borrow().as_ref().map(KeepAlive::end) else {
            return;
        };
        tokio::select! {
            () = end => {}
            _ = closed.changed() => {}
        }
    }

    /// Waits until the lease is known to last beyond `time`, and returns the earliest time at which it can then expire.
    /// Work that takes time to stop can thus stop before the session ends. A revocation ends the lease at any time.
    ///
    /// # Errors
    /// [`Error::LeaseGone`] if the session ends first.
    pub async fn renewed_beyond(&self, time: Instant) -> Result<Instant, Error> {
        let renewal = |kept: &KeepAlive| kept.renewal(time.into());
        let renewal = self.0.kept.borrow().as_ref().map(renewal);
        let renewal = renewal
            .filter(|_| !self.is_ended())
            .ok_or(Error::LeaseGone)?;
        tokio::select! {
            biased;
            () = self.ended() => Err(Error::LeaseGone),
            expiry = renewal => Ok(expiry.into_std()),
        }
    }

    /// Whether [`Self::ended`] would return at once.
    pub fn is_ended(&self) -> bool {
        let kept = self.0.kept.borrow();
        kept.as_ref().is_none_or(KeepAlive::is_ended)
    }

    /// Revokes the lease, which immediately deletes the session's locks, candidates and keys. If the session is
    /// only dropped, they remain until the lease expires.
    ///
    /// # Errors
    /// The request failed, or took longer than the TTL (60 s for [`Self::with_lease`]). The session and its
    /// clones end anyway, and the lease expires.
    pub async fn close(self) -> Result<(), Error> {
        self.0.kept.send_replace(None);
        let revoke = LeaseRevokeRequest { id: self.lease() };
        let revoked = tokio::time::timeout(self.0.ttl, self.client().lease_revoke(revoke)).await;
        revoked.map_err(|_| Status::new(Code::DeadlineExceeded, "context deadline exceeded"))??;
        Ok(())
    }

    /// Returns a check like [`Self::is_ended`] that does not keep the lease alive.
    pub(super) fn end_check(&self) -> impl Fn() -> bool + Send + Sync + use<> {
        let weak = Arc::downgrade(&self.0);
        move || weak.upgrade().is_none_or(|inner| Self(inner).is_ended())
    }
}
