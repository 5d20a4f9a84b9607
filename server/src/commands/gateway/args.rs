//! The command line of `varve gateway`, and which members it names.
use std::time::Duration;

use varve_client::mask_endpoints;
use varve_proxy::tcp::discovered;
use varve_rpc::dns::Target;
use varve_syntax::{parse_bool, parse_duration, split_host_port};

use crate::launch::list_item;

/// The command.
#[derive(clap::Parser, Debug)]
#[command(
    about = "Run a TCP proxy that forwards client connections to cluster members",
    disable_help_subcommand = true,
    args_override_self = true
)]
pub(super) enum Args {
    /// Start the gateway
    Start(Start),
}

/// What `start` takes.
#[derive(clap::Args, Debug)]
pub(super) struct Start {
    /// Address to listen on for client connections
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    pub(super) listen_addr: String,
    /// Comma-separated cluster endpoints
    #[arg(
        long,
        value_name = "ENDPOINTS",
        value_delimiter = ',',
        value_parser = list_item,
        default_value = "127.0.0.1:2379"
    )]
    endpoints: Vec<String>,
    /// DNS domain whose SRV records list the cluster endpoints; overrides --endpoints
    #[arg(long, value_name = "DOMAIN", default_value = "")]
    discovery_srv: String,
    /// Service name suffix for DNS SRV discovery
    #[arg(long, value_name = "NAME", default_value = "")]
    discovery_srv_name: String,
    /// Accept SRV endpoints that do not use TLS
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value = "false")]
    insecure_discovery: bool,
    /// CA bundle (PEM) for verifying discovered endpoints
    #[arg(long, value_name = "FILE", default_value = "")]
    trusted_ca_file: String,
    /// Delay before retrying an unreachable endpoint
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1m")]
    pub(super) retry_delay: Duration,
}

impl Start {
    /// The members: those of SRV records, or else of `--endpoints`.
    pub(super) async fn targets(&self) -> Result<Vec<Target>, String> {
        let found = discovered(
            &self.discovery_srv,
            &self.discovery_srv_name,
            self.insecure_discovery,
            &self.trusted_ca_file,
        );
        let found = found.await?;
        if !found.is_empty() {
            return Ok(found.into_iter().map(|(_, target)| target).collect());
        }
        let mut endpoints = self.endpoints.clone();
        endpoints.retain(|endpoint| !endpoint.is_empty());
        let targets: Vec<Target> = endpoints
            .iter()
            .zip(mask_endpoints(&endpoints))
            .map(|(endpoint, masked)| {
                parse(endpoint).ok_or_else(|| format!("error parsing endpoint {masked:?}"))
            })
            .collect::<Result<_, _>>()?;
        if targets.is_empty() {
            return Err("no endpoints found".to_owned());
        }
        Ok(targets)
    }
}

/// An endpoint, with or without a scheme.
fn parse(endpoint: &str) -> Option<Target> {
    let (_, rest) = endpoint.split_once("://").unwrap_or(("", endpoint));
    let authority = rest.split('/').next().unwrap_or_default();
    let address = authority.rsplit('@').next().unwrap_or_default();
    let (host, port) = split_host_port(address)?;
    Some(Target::new(host, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn endpoints_lose_their_scheme() {
        for text in ["http://a:1", "https://a:1/", "http://u:p@a:1", "a:1"] {
            assert_eq!(parse(text).unwrap().address(), "a:1");
        }
        assert_eq!(parse("[::1]:2").unwrap().address(), "[::1]:2");
        for text in ["a", "a:x", ""] {
            assert!(parse(text).is_none(), "{text}");
        }
    }
}
