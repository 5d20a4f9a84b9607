//! `console`: the cluster in a browser.
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use varve_client::proto::etcdserverpb::MemberListRequest;
use varve_client::{Client, Code, Config};
use varve_console::{AccessToken, Options, Source, Told, serve_with_token};
use varve_survey::{Reply, Transport as _};

use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::http::Http;
use crate::ctl::line::global::connect;
use crate::ctl::output::say;

/// The status of a report request that got no response.
const BAD_GATEWAY: u16 = http::StatusCode::BAD_GATEWAY.as_u16();

/// The interval between the checks of the connected member, and their timeout.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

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

/// Keeps the console's requests, metrics and reports on one endpoint, so that they describe the same member.
struct Connection {
    client: Client,
    metrics: Http,
    reports: Http,
    endpoints: Vec<String>,
    current: Mutex<String>,
}

#[expect(
    clippy::disallowed_methods,
    reason = "the URLs are the user's endpoints"
)]
impl Connection {
    fn endpoint(&self) -> String {
        self.current.lock().clone()
    }

    /// Whether a voting member responds at the endpoint, if only to demand credentials.
    async fn is_usable(&self, endpoint: &str) -> bool {
        let Ok(client) = self.client.at(endpoint) else {
            return false;
        };
        let client = client.with_timeout(CHECK_INTERVAL);
        let list = client
            .member_list(MemberListRequest {
                linearizable: false,
            })
            .await;
        !matches!(
            list.err().and_then(|error| error.code()),
            Some(Code::DeadlineExceeded | Code::Unavailable | Code::FailedPrecondition)
        )
    }

    /// Switches to the first usable endpoint, if there is one.
    async fn select(&self) {
        let usable = join_all(self.endpoints.iter().map(|it| self.is_usable(it))).await;
        if let Some(at) = usable.iter().position(|is_usable| *is_usable)
            && self.client.set_endpoints(&self.endpoints[at..=at]).is_ok()
        {
            self.current.lock().clone_from(&self.endpoints[at]);
        }
    }

    /// Selects another endpoint whenever the current one stops accepting connections.
    async fn supervise(&self) -> Infallible {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Ok(client) = self.client.at(&self.endpoint())
                && client.connect().await.is_err()
            {
                self.select().await;
            }
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "each URL is an endpoint, or comes from a `Route`"
)]
impl Source for Connection {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        Box::pin(async {
            let reply = self.metrics.get(&self.endpoint(), "/metrics").await;
            Ok(reply.map_err(|why| why.text)?.body)
        })
    }

    fn endpoints(&self) -> Vec<String> {
        self.endpoints.clone()
    }

    fn report<'a>(
        &'a self,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        Box::pin(async move { self.member_report(&self.endpoint(), path, token).await })
    }

    fn member_report<'a>(
        &'a self,
        url: &'a str,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        Box::pin(async move {
            // Without a token, the member identifies the user by the client certificate.
            let body = self.reports.get_as(url, path, token).await;
            body.map_err(|(status, reason)| (status.unwrap_or(BAD_GATEWAY), reason))
        })
    }

    fn probe<'a>(&'a self, url: &'a str, path: &'a str) -> Told<'a, Option<Reply>> {
        self.reports.probe(url, path)
    }

    fn requires_tls(&self) -> bool {
        self.reports.requires_tls()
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
        let client = connect(&config)?.with_timeout(context.global.command_timeout);
        let first = config.endpoints.first().cloned().unwrap_or_default();
        client.set_endpoints(std::slice::from_ref(&first))?;
        let connection = Arc::new(Connection {
            client: client.clone(),
            metrics: Http::new(&context.global)?,
            reports: Http::new(&context.global)?.with_timeout(context.scan_timeout()),
            endpoints: config.endpoints,
            current: Mutex::new(first),
        });
        let can_fail_over = connection.endpoints.len() > 1;
        if can_fail_over {
            connection.select().await;
        }
        let console = varve_console::Console::new(Options {
            client,
            source: Arc::clone(&connection) as _,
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
            never = Box::pin(connection.supervise()), if can_fail_over => match never {},
            failure = serve_with_token(console, listener, token) => match failure {
                Err(error) => Err(failed(&error)),
                Ok(never) => match never {},
            },
        }
    }
}
