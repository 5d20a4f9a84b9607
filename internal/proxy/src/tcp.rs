//! The TCP gateway, which forwards connections without inspecting them.
//!
//! Programs on a machine then need one address, whoever the members of the cluster are. Flags and behaviour are those of
//! `etcd gateway`.
//!
//! # Failure model
//! A member that cannot be reached is left out for `--retry-delay`. A connection that has begun ends with its member.
mod discovery;
mod relay;
mod remotes;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use varve_rpc::DialDeadline;
use varve_rpc::dns::Target;
use varve_syntax::split_host_port;

pub use discovery::discovered;
use remotes::Remotes;

/// Timeout for connecting to a member, after its name is resolved.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay that etcd uses for `--retry-delay=0`.
const ZERO_RETRY_DELAY: Duration = Duration::from_mins(5);
/// Pause after `accept` failed for lack of resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Forwards connections from `listen` to `targets`. Calls `on_ready` once it listens, and returns only on an error.
pub async fn serve(
    listen: &str,
    targets: Vec<Target>,
    mut retry_delay: Duration,
    on_ready: impl FnOnce(),
) -> Result<(), String> {
    if retry_delay.is_zero() {
        retry_delay = ZERO_RETRY_DELAY;
    }
    let (host, port) = split_address(listen)
        .ok_or_else(|| format!("failed to validate listen address: {listen}"))?;
    // An empty host means every address.
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    refuse_itself(listen, (host, port), &targets).await?;
    let (listeners, _) = varve_rpc::listen_tcp(host, port, false)
        .map_err(|error| format!("listen tcp {listen}: {error}"))?;
    let addresses: Vec<String> = targets.iter().map(Target::address).collect();
    tracing::info!(
        endpoints = addresses.join(","),
        "ready to proxy client requests"
    );
    on_ready();
    let remotes = Arc::new(Remotes::new(targets));
    let mut tasks = JoinSet::new();
    for listener in listeners {
        tasks.spawn(accept(listener, Arc::clone(&remotes), retry_delay));
    }
    tasks.spawn(revive(remotes, retry_delay));
    tasks.join_next().await;
    Err("a gateway task has stopped".to_owned())
}

async fn accept(listener: TcpListener, remotes: Arc<Remotes>, retry_delay: Duration) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                drop(tokio::spawn(pass(
                    client,
                    Arc::clone(&remotes),
                    retry_delay,
                )));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection; retrying");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Connects a client to a member.
async fn pass(client: TcpStream, remotes: Arc<Remotes>, retry_delay: Duration) {
    while let Some(at) = remotes.pick() {
        let address = remotes.address(at);
        match dial(address).await {
            Ok(member) => {
                remotes.reached(at);
                if let Err(error) = relay::relay(client, member).await {
                    tracing::debug!(%error, address, "connection closed with an error");
                }
                return;
            }
            Err(error) => {
                tracing::warn!(address, interval = ?retry_delay, %error, "deactivated endpoint");
                remotes.failed(at);
            }
        }
    }
}

async fn dial(address: &str) -> std::io::Result<TcpStream> {
    let (host, port) = split_address(address).ok_or(std::io::ErrorKind::InvalidInput)?;
    // No timeout applies, because a failure deactivates the endpoint. The resolver has its own.
    let addresses = varve_rpc::resolve(host, port).await?;
    let connecting = varve_rpc::connect_tcp(addresses.as_slice(), None);
    let deadline = DialDeadline::after(Some(DIAL_TIMEOUT));
    deadline.limit("the TCP handshake", connecting).await
}

fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = split_host_port(address)?;
    Some((host, port.parse().ok()?))
}

/// Looks now and then whether members that were left out can be reached again.
async fn revive(remotes: Arc<Remotes>, every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        for at in remotes.inactive() {
            let address = remotes.address(at);
            match dial(address).await {
                Ok(_) => {
                    remotes.reached(at);
                    tracing::info!(address, "activated");
                }
                Err(error) => {
                    tracing::warn!(address, interval = ?every, %error, "failed to activate endpoint (stay inactive for another interval)");
                }
            }
        }
    }
}

/// A gateway that is its own member would pass connections on for ever.
async fn refuse_itself(
    listen: &str,
    (host, port): (&str, u16),
    targets: &[Target],
) -> Result<(), String> {
    let own = resolve(host).await;
    let own = own.map_err(|error| format!("failed to resolve listen host: {host} ({error})"))?;
    for target in targets {
        let (host, target_port) = (&target.host, target.port);
        let addresses = resolve(host).await;
        let addresses = addresses
            .map_err(|error| format!("failed to resolve endpoint host: {host} ({error})"))?;
        if port == target_port
            && let Some(same) = addresses.intersection(&own).next()
        {
            return Err(format!(
                "SRV or endpoint ({host}:{target_port}->{same}:{target_port}) should not resolve to the gateway listen addr ({listen})"
            ));
        }
    }
    Ok(())
}

async fn resolve(host: &str) -> std::io::Result<BTreeSet<IpAddr>> {
    // An endpoint without a host is local.
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let addresses = varve_rpc::resolve(host, 0).await?;
    Ok(addresses.iter().map(SocketAddr::ip).collect())
}
