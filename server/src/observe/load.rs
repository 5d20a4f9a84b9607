//! The cost of the last minute's requests, by client and by prefix.
//!
//! Each client adds to its own pending total, and moves it to the shared ledger when the period or the prefix changes.
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use varve_diagnosis::prefixes::{group_of, merge_small};
use varve_diagnosis::reports::{ClientLoad, Load, PrefixLoad, Usage, key_text};

use super::top;

const PERIOD: Duration = Duration::from_secs(10);
const PERIODS: u32 = 6;
/// Clients that one period keeps when it is pruned. It holds up to twice as many clients, and as many prefixes.
const TRACKED: usize = 512;
const REPORTED: usize = 100;
/// A client's first changes of prefix in a period are recorded exactly. Later ones are sampled by cost.
const EXACT_SWITCHES: u32 = 256;
const SAMPLE_COST: u64 = 500_000;

/// The first level of fair sharing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Principal {
    /// A user, or the common name of a client certificate.
    User(Bytes),
    /// The anonymous clients at one address.
    Host(IpAddr),
    InProcess,
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(user) => write!(f, "user {:?}", String::from_utf8_lossy(user)),
            Self::Host(host) => write!(f, "anonymous client {host}"),
            Self::InProcess => f.write_str("in-process client"),
        }
    }
}

/// The second level of fair sharing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ConnectionId {
    Remote(SocketAddr),
    Local(u64),
}

/// One user on one connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) principal: Principal,
    pub(crate) connection: ConnectionId,
    /// The size of the latest response whose size was not known in advance.
    pub(crate) last_read_bytes: AtomicU64,
    /// The recent cost of its writes, as the write window encodes it.
    pub(crate) recent_write_cost: AtomicU64,
    /// How many of its latest writes in a row notified few watchers.
    pub(crate) quiet_writes: AtomicU32,
    /// Its fields in the audit log, already formatted.
    pub(super) audit_fields: OnceLock<Vec<u8>>,
    ledger: Arc<Ledger>,
    /// Its key in `Ledger::clients`, or 0.
    id: u64,
    pending: Mutex<Pending>,
}

#[derive(Debug, Default)]
struct Pending {
    period: u32,
    /// The end of `period`, once there is one.
    until: Option<Instant>,
    switches: u32,
    prefix: Vec<u8>,
    usage: Usage,
}

impl Client {
    /// The user's name, or nothing for an anonymous client.
    pub(crate) fn user(&self) -> &[u8] {
        match &self.principal {
            Principal::User(user) => user,
            Principal::Host(_) | Principal::InProcess => &[],
        }
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match self.connection {
            ConnectionId::Remote(address) => Some(address),
            ConnectionId::Local(_) => None,
        }
    }

    /// The user and the address as reports show them.
    pub(crate) fn labels(&self) -> (String, String) {
        labels(self.user(), self.address())
    }

    /// Charges this client, and the prefix of `key` unless it is empty.
    pub(crate) fn charge(&self, now: Instant, key: &[u8], usage: Usage) {
        let pending = &mut *self.pending.lock();
        if pending.until.is_none_or(|until| now >= until) {
            self.flush(pending);
            pending.period = self.ledger.period(now);
            pending.until = Some(self.ledger.began + PERIOD * (pending.period + 1));
            pending.switches = 0;
        }
        let is_sampled = pending.switches >= EXACT_SWITCHES;
        if !is_sampled || pending.usage.cost + usage.cost >= SAMPLE_COST {
            let prefix = group_of(key, 0);
            if is_sampled {
                // The request that crosses the threshold stands for those since the last one that did.
                prefix.clone_into(&mut pending.prefix);
                pending.usage += usage;
                return self.flush(pending);
            }
            if prefix != pending.prefix {
                self.flush(pending);
                prefix.clone_into(&mut pending.prefix);
                pending.switches += 1;
            }
        }
        pending.usage += usage;
    }

    fn flush(&self, pending: &mut Pending) {
        let usage = std::mem::take(&mut pending.usage);
        if usage != Usage::default() {
            self.ledger
                .add(pending.period, self, &pending.prefix, usage);
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.flush(&mut self.pending.lock());
        if self.id != 0 {
            self.ledger.clients.lock().remove(&self.id);
        }
    }
}

/// Port 0 stands for several connections whose entries were merged.
fn labels(user: &[u8], address: Option<SocketAddr>) -> (String, String) {
    let address = address.map(|address| match address.port() {
        0 => address.ip().to_string(),
        _ => address.to_string(),
    });
    (
        String::from_utf8_lossy(user).into_owned(),
        address.unwrap_or_default(),
    )
}

/// The totals of all clients.
#[derive(Debug)]
pub(crate) struct Ledger {
    began: Instant,
    next_id: AtomicU64,
    clients: Mutex<HashMap<u64, Weak<Client>>>,
    periods: Mutex<VecDeque<(u32, Totals)>>,
}

#[derive(Debug, Default)]
struct Totals {
    total: Usage,
    clients: HashMap<(Bytes, Option<SocketAddr>), Usage>,
    prefixes: HashMap<Vec<u8>, Usage>,
}

impl Totals {
    fn prune(&mut self) {
        if self.prefixes.len() > 2 * TRACKED {
            self.prefixes = merge_small(self.prefixes.drain(), 0).into_iter().collect();
        }
        if self.clients.len() > 2 * TRACKED {
            // A flood of short connections still shows up under its user and host.
            for ((user, address), usage) in
                top::evict(&mut self.clients, TRACKED / 2, |usage| usage.cost)
            {
                let host = address.map(|address| SocketAddr::new(address.ip(), 0));
                *self.clients.entry((user, host)).or_default() += usage;
            }
            top::evict(&mut self.clients, TRACKED, |usage| usage.cost);
        }
    }
}

impl Ledger {
    pub(crate) fn new(now: Instant) -> Arc<Self> {
        Arc::new(Self {
            began: now,
            next_id: AtomicU64::new(1),
            clients: Mutex::default(),
            periods: Mutex::default(),
        })
    }

    /// Registers a client that lasts as long as its connection.
    pub(crate) fn client(
        self: &Arc<Self>,
        user: &[u8],
        address: Option<SocketAddr>,
    ) -> Arc<Client> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let client = self.new_client(id, user, address);
        self.clients.lock().insert(id, Arc::downgrade(&client));
        client
    }

    /// Creates a client for one request. Reports include it once it has been dropped.
    pub(crate) fn transient_client(
        self: &Arc<Self>,
        user: &[u8],
        address: Option<SocketAddr>,
    ) -> Arc<Client> {
        self.new_client(0, user, address)
    }

    fn new_client(
        self: &Arc<Self>,
        id: u64,
        user: &[u8],
        address: Option<SocketAddr>,
    ) -> Arc<Client> {
        Arc::new(Client {
            principal: match (user, address) {
                ([], Some(address)) => Principal::Host(address.ip()),
                ([], None) => Principal::InProcess,
                _ => Principal::User(Bytes::copy_from_slice(user)),
            },
            connection: address.map_or(ConnectionId::Local(id), ConnectionId::Remote),
            last_read_bytes: AtomicU64::new(0),
            recent_write_cost: AtomicU64::new(0),
            quiet_writes: AtomicU32::new(0),
            audit_fields: OnceLock::new(),
            ledger: Arc::clone(self),
            id,
            pending: Mutex::default(),
        })
    }

    fn period(&self, now: Instant) -> u32 {
        u32::try_from(now.duration_since(self.began).as_secs() / PERIOD.as_secs())
            .unwrap_or(u32::MAX - 1)
    }

    fn add(&self, period: u32, client: &Client, prefix: &[u8], usage: Usage) {
        let mut periods = self.periods.lock();
        let at = periods.partition_point(|(number, _)| *number < period);
        if periods.get(at).is_none_or(|(number, _)| *number != period) {
            periods.insert(at, (period, Totals::default()));
        }
        let totals = &mut periods[at].1;
        totals.total += usage;
        let user = match &client.principal {
            Principal::User(user) => user.clone(),
            Principal::Host(_) | Principal::InProcess => Bytes::new(),
        };
        *totals.clients.entry((user, client.address())).or_default() += usage;
        if !prefix.is_empty() {
            *totals.prefixes.entry(prefix.to_vec()).or_default() += usage;
        }
        totals.prune();
        if periods.len() > PERIODS as usize {
            periods.pop_front();
        }
    }

    pub(crate) fn report(&self, now: Instant) -> Load {
        // Collected first, because dropping a client takes this lock.
        let clients: Vec<_> = self.clients.lock().values().cloned().collect();
        for client in clients.iter().filter_map(Weak::upgrade) {
            client.flush(&mut client.pending.lock());
        }
        let first = self.period(now).saturating_sub(PERIODS - 1);
        let mut sum = Totals::default();
        for (_, totals) in self
            .periods
            .lock()
            .iter()
            .filter(|(number, _)| *number >= first)
        {
            sum.total += totals.total;
            for (client, usage) in &totals.clients {
                *sum.clients.entry(client.clone()).or_default() += *usage;
            }
            for (prefix, usage) in &totals.prefixes {
                *sum.prefixes.entry(prefix.clone()).or_default() += *usage;
            }
        }
        // The connections that do not fit are merged, so that a user's entries still add up to its total.
        for ((user, address), usage) in top::evict(&mut sum.clients, REPORTED, |usage| usage.cost) {
            let host = address.map(|address| SocketAddr::new(address.ip(), 0));
            *sum.clients.entry((user, host)).or_default() += usage;
        }
        top::evict(&mut sum.clients, 2 * REPORTED, |usage| usage.cost);

        let mut load = Load::default();
        load.window_seconds = now
            .duration_since(self.began + PERIOD * first)
            .as_secs_f64();
        load.total = sum.total;
        for ((user, address), usage) in sum.clients {
            let mut entry = ClientLoad::default();
            (entry.user, entry.address) = labels(&user, address);
            entry.usage = usage;
            load.clients.push(entry);
        }
        for (prefix, usage) in merge_small(sum.prefixes, 0) {
            let mut entry = PrefixLoad::default();
            (entry.prefix, entry.usage) = (key_text(&prefix), usage);
            load.prefixes.push(entry);
        }
        load.clients
            .sort_by_key(|entry| std::cmp::Reverse(entry.usage.cost));
        load.prefixes
            .sort_by_key(|entry| std::cmp::Reverse(entry.usage.cost));
        load
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(cost: u64) -> Usage {
        let mut usage = Usage::default();
        (usage.requests, usage.cost) = (1, cost);
        usage
    }

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn a_heavy_prefix_survives_a_flood_of_distinct_keys_and_then_ages_out() {
        let now = Instant::now();
        let ledger = Ledger::new(now);
        let client = ledger.client(b"ada", Some(address(1)));
        for i in 0..200_000 {
            let key = if i % 3 == 0 {
                "/hot/a/b".to_owned()
            } else {
                format!("key{i}")
            };
            client.charge(now, key.as_bytes(), usage(5000));
        }
        let load = ledger.report(now);
        assert_eq!(
            (load.total.requests, load.clients[0].usage.requests),
            (200_000, 200_000)
        );
        assert_eq!(load.prefixes[0].prefix, "key");
        assert_eq!(load.prefixes[1].prefix, "/hot/a/");
        assert!((60_000..74_000).contains(&load.prefixes[1].usage.requests));
        assert!(ledger.periods.lock()[0].1.prefixes.len() <= 2 * TRACKED);
        assert_eq!(
            ledger.report(now + PERIOD * PERIODS).total,
            Usage::default()
        );
    }

    #[test]
    fn short_connections_add_up_under_their_user() {
        let now = Instant::now();
        let ledger = Ledger::new(now);
        ledger
            .client(b"steady", Some(address(1)))
            .charge(now, b"a", usage(500));
        for port in 2..5002 {
            ledger
                .client(b"cron", Some(address(port)))
                .charge(now, b"b", usage(1));
        }
        let load = ledger.report(now);
        assert_eq!(
            (&*load.clients[0].user, &*load.clients[0].address),
            ("cron", "127.0.0.1")
        );
        let cron = load.clients.iter().filter(|entry| entry.user == "cron");
        assert_eq!(cron.map(|entry| entry.usage.cost).sum::<u64>(), 5000);
        assert!(ledger.clients.lock().is_empty());
    }
}
