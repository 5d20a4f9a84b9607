//! All endpoints, and whose turn it is.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::error::Error;
use crate::rpc::dial::Dialer;
use crate::rpc::endpoint::Endpoint;
use crate::rpc::http2::Connection;
use crate::rpc::link::Link;
use crate::rpc::status::Status;
use crate::rpc::wire::Failure;

/// How long a call waits for a dial before it also tries the next endpoint.
const HEAD_START: Duration = Duration::from_millis(100);

/// The endpoints of a client. They can be replaced while calls are under way.
#[derive(Debug)]
pub(crate) struct Links {
    list: RwLock<Arc<[Arc<Link>]>>,
    turn: AtomicUsize,
}

/// Reads endpoints.
pub(crate) fn parse(texts: &[String]) -> Result<Vec<Endpoint>, Error> {
    if texts.is_empty() {
        return Err(Error::NoEndpoint);
    }
    texts.iter().map(|text| text.parse()).collect()
}

impl Links {
    pub(crate) fn new(endpoints: Vec<Endpoint>, dialer: &Dialer) -> Self {
        let links = endpoints.into_iter();
        let links = links.map(|endpoint| Arc::new(Link::new(endpoint, dialer)));
        Self::from_list(links.collect())
    }

    /// The other endpoints, sharing their connections with `self`, or `None` if there are none.
    pub(crate) fn without(&self, excluded: &[Endpoint]) -> Option<Self> {
        let mut links = self.all().to_vec();
        links.retain(|link| !excluded.contains(&link.endpoint));
        (!links.is_empty()).then(|| Self::from_list(links.into()))
    }

    pub(crate) fn from_list(list: Arc<[Arc<Link>]>) -> Self {
        Self {
            list: RwLock::new(list),
            // Clients that start together do not all begin with the first endpoint.
            turn: AtomicUsize::new(fastrand::usize(..1 << 16)),
        }
    }

    pub(crate) fn all(&self) -> Arc<[Arc<Link>]> {
        Arc::clone(&self.list.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Uses these from now on. Connections to endpoints that stay are kept.
    pub(crate) fn replace(&self, endpoints: Vec<Endpoint>, dialer: &Dialer) {
        let before = self.all();
        let after = endpoints.into_iter().map(|endpoint| {
            let same = before.iter().find(|link| link.endpoint == endpoint);
            same.map_or_else(|| Arc::new(Link::new(endpoint, dialer)), Arc::clone)
        });
        *self.list.write().unwrap_or_else(PoisonError::into_inner) = after.collect();
    }

    /// The next endpoint that is not known to be unreachable; if all are, the next one.
    pub(crate) fn next(&self) -> Option<Arc<Link>> {
        let links = self.all();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let from = turn.checked_rem(links.len())?;
        let mut in_turn = links[from..].iter().chain(&links[..from]);
        let usable = in_turn.find(|link| link.is_usable());
        usable.or_else(|| links.get(from)).map(Arc::clone)
    }

    /// Connects to the [next](Self::next) endpoint, or to another one if that fails or is slow to accept.
    pub(crate) async fn connection(
        &self,
        dialer: &Arc<Dialer>,
    ) -> Result<(Arc<Link>, Connection), Failure> {
        let first = self.next();
        let first = first.ok_or_else(|| Status::unavailable("no endpoints available"))?;
        if let Some(open) = first.open() {
            return Ok((first, open));
        }
        let links = self.all();
        if first.is_dialing()
            && let Some(open) = links
                .iter()
                .find_map(|link| Some((Arc::clone(link), link.open()?)))
        {
            return Ok(open);
        }
        let mut others = links.iter().filter(|link| !Arc::ptr_eq(link, &first));
        let mut dials = FuturesUnordered::new();
        dials.push(dial(Arc::clone(&first), dialer));
        loop {
            let failure = match tokio::time::timeout(HEAD_START, dials.next()).await {
                Ok(Some(Ok(connected))) => return Ok(connected),
                Ok(Some(Err(failure))) => Some(failure),
                _ => None,
            };
            if let Some(other) = others.find(|link| link.is_usable()) {
                dials.push(dial(Arc::clone(other), dialer));
            }
            if let Some(failure) = failure.filter(|_| dials.is_empty()) {
                // A member that is down must not hide that another one rejects a certificate.
                return Err(self.handshake_failures().unwrap_or(failure));
            }
        }
    }

    /// The failed handshakes, if every other endpoint has failed too or is still being dialed.
    pub(crate) fn rejected(&self) -> Option<Status> {
        let is_down = |link: &Arc<Link>| link.is_dialing() || link.dial_error().is_some();
        let failure = self.handshake_failures()?;
        self.all().iter().all(is_down).then_some(failure.status)
    }

    /// One failure that lists every failed handshake, because any of them may have the cause that the user can fix.
    fn handshake_failures(&self) -> Option<Failure> {
        let links = self.all();
        let failures = links.iter().filter_map(|link| link.handshake_failure());
        failures.reduce(|all, next| Failure {
            status: Status::unavailable(format!("{}; {}", all.status.message, next.status.message)),
            ..all
        })
    }
}

/// Dials in a separate task, so that later calls know the outcome even if this one stops waiting.
async fn dial(link: Arc<Link>, dialer: &Arc<Dialer>) -> Result<(Arc<Link>, Connection), Failure> {
    let dialer = Arc::clone(dialer);
    let task = tokio::spawn(async move {
        let connection = link.connection(&dialer).await?;
        Ok((link, connection))
    });
    let stopped = |_| Status::unavailable("the runtime is shutting down");
    task.await.map_err(stopped)?
}

#[cfg(test)]
mod tests;
