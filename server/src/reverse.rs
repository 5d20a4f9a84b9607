//! `--proxy on|readonly`: a process that is no member and passes requests of the v2 API on to the members.
//!
//! A member that finds its cluster full may become one (`--discovery-fallback=proxy`), and stays one: its data directory
//! then holds `proxy/cluster`, the peer URLs it knew last. Behaviour is that of etcd up to 3.5.
//!
//! # Failure model
//! A member that does not answer is left out for `--proxy-failure-wait`; the request goes to the next. Nothing is lost by a
//! restart but that knowledge.
mod directory;
mod handler;

use std::sync::Arc;

use tokio::sync::watch;
use varve_vfs::RealFs;

use crate::config::{Config, Discovery, ProxyMode};
use crate::error::StartError;
use crate::launch;
use crate::listen::own_certificates;
use crate::listen::peer_http::NoServices;
use crate::listen::ports;
use crate::rpc::{ConnOptions, Endpoint};
use directory::Directory;
use handler::Handler;

/// Runs a server or this proxy, as the configuration says, until a signal or a failure ends it.
///
/// # Errors
/// [`StartError`] when it cannot start, or when the member had to stop by itself.
pub fn run(config: Config) -> Result<(), StartError> {
    if is_proxy(&config) {
        return proxy(config);
    }
    let may_fall_back = matches!(
        config.discovery,
        Some(Discovery::Url {
            falls_back_to_proxy: true,
            ..
        })
    );
    let fallback = may_fall_back.then(|| config.clone());
    match (crate::serve::run(config), fallback) {
        (Err(StartError::ClusterFull), Some(config)) => {
            tracing::warn!("discovery cluster is full, falling back to proxy");
            proxy(config)
        }
        (outcome, _) => outcome,
    }
}

/// Whether the flags ask for it, or the data directory is that of a proxy.
pub(crate) fn is_proxy(config: &Config) -> bool {
    let has = |name| config.data_dir.join(name).is_dir();
    if !has("member") {
        return config.http_proxy.mode != ProxyMode::Off || has("proxy");
    }
    // A member that fell back to a proxy leaves an empty database behind, but never a WAL.
    let default_wal = config.data_dir.join("member/wal");
    let wal = config.wal_dir.as_ref().unwrap_or(&default_wal);
    has("proxy") && matches!(varve_raftnode::has_wal(&RealFs::shared(), wal), Ok(false))
}

fn proxy(mut config: Config) -> Result<(), StartError> {
    let failed = |error: &dyn std::fmt::Display| StartError::Other(error.to_string());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| failed(&error))?;
    runtime.block_on(async {
        own_certificates::complete(&mut config)?;
        let ports = ports::bind_clients(&config)?;
        let directory = Arc::new(Directory::open(&config).await?);
        let handler = Handler::new(&config, Arc::clone(&directory))?;
        let endpoint = Endpoint::new(
            Arc::new(NoServices),
            Arc::new(handler),
            ConnOptions::default(),
        );
        let (stop, stopped) = watch::channel(false);
        let mut serving = tokio::task::JoinSet::new();
        for port in ports.client {
            serving.spawn(Arc::clone(&endpoint).serve(port, stopped.clone()));
        }
        for url in &config.listen_client_urls {
            tracing::info!(host = %url, "v2 proxy started listening on client requests");
        }
        launch::ready();
        tokio::select! {
            asked = launch::stopped() => asked.map_err(|error| failed(&error))?,
            () = directory.follow() => {}
        }
        stop.send_replace(true);
        while serving.join_next().await.is_some() {}
        Ok(())
    })
}
