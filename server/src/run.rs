//! Runs a member or a v2 proxy as the main task of a process.
use varve_state::StartError;

use crate::config::{Config, Discovery};
use crate::v2_proxy;

/// Runs a server or a v2 proxy, as the configuration says, until a signal or a failure ends it.
///
/// # Errors
/// [`StartError`] when it cannot start, or when the member had to stop by itself.
pub fn run(config: Config) -> Result<(), StartError> {
    if v2_proxy::is_proxy(&config) {
        return v2_proxy::run(config);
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
            v2_proxy::run(config)
        }
        (outcome, _) => outcome,
    }
}
