//! Connections to the server: `--conns` of them, the clients taking turns over them.

use std::time::Duration;

use anyhow::Context;
use varve_client::tls::TlsFiles;
use varve_client::{Client, Config, TlsPolicy};

use super::args::Global;

/// Longest request that is sent: what a server takes is for the server to say.
const MAX_REQUEST_BYTES: usize = 1 << 30;
/// Without `--dial-timeout`.
const LONGEST_DIAL: Duration = Duration::from_hours(1);

/// Makes `--conns` connections, each to the next of `--endpoints`.
pub(crate) async fn connect_all(global: &Global) -> anyhow::Result<Vec<Client>> {
    let mut connections = Vec::with_capacity(global.conns);
    for endpoint in global.endpoints.iter().cycle().take(global.conns) {
        connections.push(connect(endpoint, global).await?);
    }
    Ok(connections)
}

/// Makes one connection to the first endpoint.
pub(crate) async fn connect_one(global: &Global) -> anyhow::Result<Client> {
    let first = global.endpoints.first().context("no endpoint given")?;
    connect(first, global).await
}

/// Each client has one connection, and a token of its own: those of the simple kind are known to the member that gave
/// them.
async fn connect(endpoint: &str, global: &Global) -> anyhow::Result<Client> {
    // The first of all endpoints decides about TLS, also for a connection to another one.
    let policy = TlsPolicy::new(tls(global).is_some(), &global.endpoints);
    let client = Client::new(&config(&[policy.url(&endpoint.parse()?)], global))?;
    let connected = client.connect().await;
    connected.with_context(|| format!("failed to connect to {endpoint}"))?;
    Ok(client)
}

/// The client settings of the global flags.
pub(crate) fn config(endpoints: &[String], global: &Global) -> Config {
    Config {
        tls: tls(global),
        user: global.user.as_deref().cloned(),
        dial_timeout: if global.dial_timeout.is_zero() {
            LONGEST_DIAL
        } else {
            global.dial_timeout
        },
        max_send_bytes: MAX_REQUEST_BYTES,
        ..Config::new(endpoints)
    }
}

/// The files of `--cert`, `--key` and `--cacert`, if there are any.
fn tls(global: &Global) -> Option<TlsFiles> {
    let files = [&global.client_cert, &global.client_key, &global.trusted_ca];
    files.into_iter().flatten().next()?;
    Some(TlsFiles {
        cert: global.client_cert.clone().unwrap_or_default(),
        key: global.client_key.clone().unwrap_or_default(),
        trusted_ca: global.trusted_ca.clone(),
        ..TlsFiles::default()
    })
}

/// One item per client, made from the connection that is its turn.
pub(crate) fn per_client<T>(
    clients: usize,
    connections: &[Client],
    make: impl Fn(Client, usize) -> T,
) -> Vec<T> {
    let turns = connections.iter().cycle().cloned();
    turns
        .take(clients)
        .enumerate()
        .map(|(i, connection)| make(connection, i))
        .collect()
}
