//! `console`: the cluster in a browser.
use std::net::SocketAddr;
use std::sync::Arc;

use clap::Args;
use tokio::net::TcpListener;
use varve_client::Config;
use varve_console::{AccessToken, Options, SlowRequest, Source, Told, serve_with_token};

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::line::global::connect;
use crate::ctl::output::say;

/// Serves the web console for an etcd or Varve cluster.
#[derive(Debug, Args)]
pub(crate) struct Console {
    /// Address to listen on (plain HTTP).
    #[arg(long, default_value = "127.0.0.1:8379", value_name = "ADDRESS")]
    listen: SocketAddr,
    /// Allow editing keys, revoking leases and disarming alarms.
    #[arg(long)]
    write: bool,
}

/// The metrics of the first endpoint.
struct Metrics {
    http: Http,
    endpoint: String,
}

impl Source for Metrics {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        let reply = self.http.get(&self.endpoint, "/metrics");
        Box::pin(async { Ok(reply.await?.body) })
    }

    fn slow_requests(&self) -> Option<Vec<SlowRequest>> {
        None
    }
}

impl Console {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let failed = |error: &dyn std::fmt::Display| Failure::new(Exit::Error, error);
        let config = Config {
            user: None,
            ..context.global.config()?
        };
        let (_keep, stop) = tokio::sync::watch::channel(false);
        let console = varve_console::Console::new(Options {
            client: connect(&config)?.with_timeout(context.global.command_timeout),
            source: Arc::new(Metrics {
                http: Http::new(&context.global)?,
                endpoint: config.endpoints.first().cloned().unwrap_or_default(),
            }),
            may_write: self.write,
            hosts: Vec::new(),
            stop,
        });
        let (console, token) = console
            .zip(AccessToken::generate())
            .ok_or_else(|| failed(&"failed to read from the system random number generator"))?;
        let listener = TcpListener::bind(self.listen)
            .await
            .map_err(|e| failed(&format_args!("failed to listen on {}: {e}", self.listen)))?;
        let address = listener.local_addr().map_err(|e| failed(&e))?;
        say(format_args!("Console: http://{address}{}", token.path()))?;
        say("Keep this URL private: it contains the access token. Press Ctrl-C to stop.")?;
        tokio::select! {
            interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
            failure = serve_with_token(console, listener, token) => match failure {
                Err(error) => Err(failed(&error)),
                Ok(never) => match never {},
            },
        }
    }
}
