//! Host name lookups that all dialers of a process share.
//!
//! The system resolver waits 5 s for each name server that is down, which exceeds most dial timeouts. So a lookup runs on
//! its own thread and outlives its callers, and a retry joins it or finds its result.
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// A result is reused for this multiple of the time that its lookup took. While DNS is fast, a changed address therefore
/// takes effect at once.
const REUSE_FACTOR: u32 = 4;
const MAX_REUSE: Duration = Duration::from_mins(1);

static SYSTEM: Resolver = Resolver::new(system_lookup);

/// Returns the addresses of `host`, which is a name or an IP address. Cancelling the call does not cancel the lookup.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![(address, port).into()]);
    }
    let mut addresses = SYSTEM.resolve(host).await.map_err(|cause| {
        // Never `NotFound`, which callers read as a missing Unix socket.
        io::Error::other(format!("failed to resolve {host}: {cause}"))
    })?;
    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// Socket addresses rather than IP addresses, to keep IPv6 zones.
type Outcome = Result<Vec<SocketAddr>, String>;

struct Resolver {
    lookup: fn(&str) -> Outcome,
    names: Mutex<BTreeMap<String, Name>>,
}

#[derive(Default)]
struct Name {
    in_flight: Option<watch::Receiver<Option<Outcome>>>,
    /// The last lookup's addresses, and when they expire. Failures are not kept, because a new host's record may appear
    /// at any time.
    recent: Option<(Vec<SocketAddr>, Instant)>,
}

impl Resolver {
    const fn new(lookup: fn(&str) -> Outcome) -> Self {
        Self {
            lookup,
            names: Mutex::new(BTreeMap::new()),
        }
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn resolve(&'static self, host: &str) -> Outcome {
        let mut in_flight = {
            let (mut names, now) = (self.names(), Instant::now());
            names.retain(|_, name| {
                name.recent.take_if(|(_, expires)| *expires <= now);
                name.recent.is_some() || name.in_flight.is_some()
            });
            let name = names.entry(host.to_owned()).or_default();
            // A recent result is refreshed too, so that a retry after a failed connection gets the current address.
            let in_flight = match &name.in_flight {
                Some(in_flight) => in_flight.clone(),
                None => name.in_flight.insert(self.start(host)?).clone(),
            };
            if let Some((addresses, _)) = &name.recent {
                return Ok(addresses.clone());
            }
            in_flight
        };
        let outcome = in_flight.wait_for(Option::is_some).await;
        let outcome = outcome.ok().and_then(|outcome| outcome.clone());
        outcome.unwrap_or_else(|| Err("the lookup thread has exited".to_owned()))
    }

    /// Not a task: callers on different runtimes share the lookup, and a runtime's shutdown must not wait for it.
    fn start(&'static self, host: &str) -> Result<watch::Receiver<Option<Outcome>>, String> {
        let (sender, receiver) = watch::channel(None);
        let host = host.to_owned();
        let thread = std::thread::Builder::new().name("dns-lookup".to_owned());
        let spawned = thread.spawn(move || {
            let began = Instant::now();
            let outcome = (self.lookup)(&host);
            let expires = Instant::now() + MAX_REUSE.min(began.elapsed() * REUSE_FACTOR);
            let name = Name {
                in_flight: None,
                recent: outcome.as_ref().ok().map(|found| (found.clone(), expires)),
            };
            self.names().insert(host, name);
            sender.send_replace(Some(outcome));
        });
        spawned.map_err(|error| format!("failed to start a thread: {error}"))?;
        Ok(receiver)
    }
}

fn system_lookup(host: &str) -> Outcome {
    let lookup = |name: &str| match (name, 0).to_socket_addrs() {
        Ok(addresses) => Ok(addresses.collect()),
        Err(error) => {
            let prefix = "failed to lookup address information: ";
            Err(error.to_string().trim_start_matches(prefix).to_owned())
        }
    };
    lookup(host).or_else(|error| {
        // glibc abandons the search list after a refusal or a timeout. Go tries the remaining domains.
        let conf = match std::env::var("LOCALDOMAIN") {
            Ok(domains) => format!("search {domains}"),
            Err(_) => {
                let conf = std::fs::read("/etc/resolv.conf").unwrap_or_default();
                String::from_utf8_lossy(&conf).into_owned()
            }
        };
        let names = remaining_names(host, &conf);
        let found = names.iter().find_map(|name| lookup(name).ok());
        found.ok_or(error)
    })
}

/// The absolute names of `host` in all search domains of a `resolv.conf` except the first.
fn remaining_names(host: &str, conf: &str) -> Vec<String> {
    if host.is_empty() || host.ends_with('.') {
        return Vec::new();
    }
    let last_list = conf.lines().rev().find_map(|line| {
        let mut words = line.split(['#', ';']).next()?.split_whitespace();
        matches!(words.next()?, "search" | "domain").then_some(words)
    });
    let domains = last_list.into_iter().flatten().skip(1);
    let domains = domains.map(|domain| domain.trim_matches('.'));
    let domains = domains.filter(|domain| !domain.is_empty());
    domains.map(|domain| format!("{host}.{domain}.")).collect()
}

#[cfg(test)]
mod tests;
