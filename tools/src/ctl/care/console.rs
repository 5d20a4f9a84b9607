//! `console`: the cluster in a browser.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::net::TcpListener;
use varve_client::Config;
use varve_console::{AccessToken, Options, SlowRequest, Source, Told, serve_with_token};

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::line::global::connect;
use crate::ctl::output::say;

/// The status of a report request that got no response.
const BAD_GATEWAY: u16 = http::StatusCode::BAD_GATEWAY.as_u16();

/// The minimum timeout for a report. `/varve/space` scans the database.
const REPORT_TIMEOUT: Duration = Duration::from_mins(1);

/// Serves the web console for an etcd or Varve cluster.
#[derive(Debug, Args)]
pub(crate) struct Console {
    /// Address to listen on (plain HTTP).
    #[arg(long, default_value = "127.0.0.1:8379", value_name = "ADDRESS")]
    listen: SocketAddr,
    /// Allow editing and restoring keys, revoking leases and disarming alarms.
    #[arg(long)]
    write: bool,
}

/// Fetches metrics and reports from the first endpoint.
struct FirstEndpoint {
    metrics: Http,
    reports: Http,
    endpoint: String,
}

impl Source for FirstEndpoint {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        let reply = self.metrics.get(&self.endpoint, "/metrics");
        Box::pin(async { Ok(reply.await?.body) })
    }

    fn slow_requests(&self) -> Option<Vec<SlowRequest>> {
        None
    }

    fn report<'a>(
        &'a self,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        Box::pin(async move {
            // Without a token, the member identifies the user by the client certificate.
            let body = self.reports.get_as(&self.endpoint, path, token).await;
            body.map_err(|(status, reason)| (status.unwrap_or(BAD_GATEWAY), reason))
        })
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
            source: Arc::new(FirstEndpoint {
                metrics: Http::new(&context.global)?,
                reports: Http::new(&context.global)?
                    .with_timeout(context.global.command_timeout.max(REPORT_TIMEOUT)),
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
