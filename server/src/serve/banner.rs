//! The lines that tell the user at a terminal how to reach a member.
use std::net::IpAddr;

use tracing::field::Empty;

use crate::config::{Config, Url};
use crate::listen::console;

pub(super) fn print(config: &Config) {
    let endpoints = config.listen_client_urls.iter();
    let endpoints: Vec<_> = endpoints.map(|url| reachable(config, url)).collect();
    let data_dir = std::path::absolute(&config.data_dir);
    let console = match console::url(config) {
        Some(url) => format!("{}/console", reachable(config, url)),
        None => "run 'varvectl console' with this endpoint".to_owned(),
    };
    // Programs that start etcd on a pseudo-terminal, such as its own test framework, wait for these words.
    tracing::info!(
        on_terminal = Empty,
        "Varve is ready to serve client requests. Press Ctrl-C to stop."
    );
    for (name, value) in [
        ("Endpoint", endpoints.join(",")),
        (
            "Data directory",
            data_dir
                .as_ref()
                .unwrap_or(&config.data_dir)
                .display()
                .to_string(),
        ),
        ("Console", console),
    ] {
        tracing::info!(on_terminal = Empty, "  {name:<16}{value}");
    }
}

/// Replaces a listener on all addresses by the URL that is advertised for it.
fn reachable(config: &Config, listener: &Url) -> String {
    let is_wildcard = listener
        .host()
        .parse()
        .is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let advertised = config.advertise_client_urls.iter().find(|url| {
        is_wildcard && (url.scheme(), url.port()) == (listener.scheme(), listener.port())
    });
    advertised.unwrap_or(listener).to_string()
}
