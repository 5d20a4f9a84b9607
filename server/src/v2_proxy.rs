//! `--proxy on|readonly`: a process that is no member and passes requests of the v2 API on to the members.
//!
//! A member that finds its cluster full may become one (`--discovery-fallback=proxy`), and stays one: its data directory
//! then holds `proxy/cluster`, the peer URLs it knew last. Behaviour is that of etcd up to 3.5.
//!
//! # Failure model
//! A member that does not answer is left out for `--proxy-failure-wait`; the request goes to the next. Nothing is lost by a
//! restart but that knowledge.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use varve_machine::StartError;
use varve_proxy::v2::{ClusterUrls, Handler, MemberSource, Members};
use varve_raftnode::transport::PeerTimings;
use varve_rpc::fetch::{Dialing, Fetcher};
use varve_rpc::{ConnOptions, Endpoint};
use varve_state::layout;
use varve_tls::TlsFiles;

use crate::config::{Config, Discovery, ProxyMode};
use crate::launch;
use crate::launch::common_name;
use crate::listen::http::WithCors;
use crate::listen::own_certificates;
use crate::listen::peer_http::NoServices;
use crate::listen::ports;
use crate::member::remote;
use crate::peers::client::PeerClient;
use crate::start::discovery;

/// Runs the proxy until a signal stops it.
pub(crate) fn run(mut config: Config) -> Result<(), StartError> {
    let failed = |error: &dyn std::fmt::Display| StartError::Other(error.to_string());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| failed(&error))?;
    runtime.block_on(async {
        // Generated settings must not replace the peer certificate, or turn off verification of client URLs.
        let fetcher = fetcher(&config)?;
        own_certificates::complete(&mut config)?;
        let ports = ports::bind_clients(&mut config, false)?;
        let members = Arc::new(open_members(&config).await?);
        let handler = Handler::new(
            Arc::clone(&members),
            fetcher,
            config.http_proxy.mode == ProxyMode::Readonly,
        );
        let endpoint = Endpoint::new(
            Arc::new(NoServices),
            Arc::new(WithCors::new(handler, &config)),
            ConnOptions::default(),
        );
        let (_stop, stopped) = watch::channel(false);
        let mut serving = tokio::task::JoinSet::new();
        for port in ports.client {
            serving.spawn(Arc::clone(&endpoint).serve(port, stopped.clone()));
        }
        for url in &config.listen_client_urls {
            tracing::info!(on_terminal = tracing::field::Empty, host = %url, "v2 proxy started listening on client requests");
        }
        launch::ready();
        // Connections are not drained, because a watch never ends by itself.
        tokio::select! {
            asked = launch::stopped() => asked.map_err(|error| failed(&error))?,
            () = members.follow() => {}
        }
        Ok(())
    })
}

/// How long a member may take to say who the others are.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the membership from a member's peer URL.
#[derive(Debug)]
struct PeerSource(PeerClient);

impl MemberSource for PeerSource {
    async fn fetch(&self, peer_urls: &[String]) -> Option<ClusterUrls> {
        let requests: Vec<_> = peer_urls
            .iter()
            .map(|url| remote::fetch_cluster(&self.0, url, MEMBERS_TIMEOUT, true))
            .collect();
        let cluster = remote::first(requests).await?;
        Some(ClusterUrls::new(
            cluster
                .members()
                .flat_map(|m| m.peer_urls.clone())
                .collect(),
            cluster
                .members()
                .flat_map(|m| m.client_urls.clone())
                .collect(),
        ))
    }
}

/// Starts from the peer URLs of the previous run, or else from those that the flags lead to.
async fn open_members(config: &Config) -> Result<Members<PeerSource>, StartError> {
    let tls = Some(peer_tls(config).client()?);
    let client =
        varve_raftnode::transport::PeerClient::new(tls, PeerTimings::new(config.election_timeout));
    let (dir, proxy) = (config.data_dir.join(layout::PROXY), &config.http_proxy);
    let members = Members::open(
        &dir,
        PeerSource(PeerClient::new(client)),
        proxy.failure_wait,
        proxy.refresh_interval,
    )
    .map_err(|source| StartError::DataDir { path: dir, source })?;
    if !members.has_peer_urls() {
        members.set_peer_urls(find(config).await?);
    }
    members.refresh().await;
    Ok(members)
}

/// The peer URLs that the flags lead to.
async fn find(config: &Config) -> Result<Vec<String>, StartError> {
    let cluster = match &config.discovery {
        None | Some(Discovery::Endpoints { .. }) => Ok(config.initial_cluster.clone()),
        Some(Discovery::Url { url, proxy, .. }) => discovery::look_up(url, proxy.as_deref()).await,
        Some(Discovery::Srv { domain, service }) => {
            discovery::look_up_srv(config, domain, service).await
        }
    };
    let cluster = cluster.map_err(StartError::Other)?;
    Ok(cluster.iter().flat_map(|(_, urls)| urls.clone()).collect())
}

/// The HTTP client for requests to members.
fn fetcher(config: &Config) -> Result<Fetcher<http_body_util::Full<bytes::Bytes>>, StartError> {
    // As etcd: who has no certificate for clients shows the one for members.
    let tls = config.client_tls.clone();
    let mut tls = tls.unwrap_or_else(|| peer_tls(config));
    tls.skip_server_verification |= config.auto_tls;
    let cert = tls.client.as_ref().map_or(&tls.cert, |pair| &pair.0);
    if let Ok(Some(common_name)) = common_name(cert) {
        // etcd's v2 proxy has no such restriction, and often runs with a member's certificate.
        tracing::warn!(
            common_name,
            "if a v2 user has the common name of the proxy's certificate, clients without credentials get that user's permissions"
        );
    }
    let dialing = Dialing {
        tls: Some(tls),
        via: None,
        dial_timeout: config.http_proxy.dial_timeout,
        read_timeout: config.http_proxy.read_timeout,
        write_timeout: config.http_proxy.write_timeout,
    };
    Ok(Fetcher::new(&dialing)?)
}

/// The TLS settings for peer URLs. A proxy has no peer listener, so it may have a CA bundle and no certificate.
pub(crate) fn peer_tls(config: &Config) -> TlsFiles {
    config.peer_tls.clone().unwrap_or_else(|| TlsFiles {
        trusted_ca: config.peer_trusted_ca.clone(),
        ..config.tls_limits.clone()
    })
}
