//! What every command gets: the global flags, the form of its output, and clients.
use std::time::Duration;

use varve_client::{Client, Code, Error, Status};
use varve_survey::probe::Timeouts;
use varve_survey::urls::address;
use varve_survey::{Clients, Preference, Survey, Transport};

use super::failure::{Exit, Failure, TIMEOUT_HINT};
use super::line::global::{Global, connect};
use super::output::{Answer, Form, tell};

pub(crate) const NO_ENDPOINT: &str = "failed to connect to any endpoint";
/// The pause between two attempts to connect.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The interval between the checks that a server is still reachable during a request without a timeout.
const REACHABLE_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a status request, unless `--dial-timeout` is longer.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The global flags, read.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) global: Global,
    pub(crate) form: Form,
    /// Whether `--command-timeout` was given: long work is bounded by nothing else.
    pub(crate) bounds_long_work: bool,
}

impl Context {
    /// A client whose calls may take `--command-timeout`.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        Ok(self
            .patient_client()?
            .with_timeout(self.global.command_timeout))
    }

    /// A client whose calls may take as long as the server does.
    pub(crate) fn patient_client(&self) -> Result<Client, Failure> {
        let client = connect(&self.global.config()?)?;
        if self.global.auth_jwt_token.is_empty() {
            return Ok(client);
        }
        let mut token: http::HeaderValue = self
            .global
            .auth_jwt_token
            .parse()
            .map_err(|_| Failure::arguments("--auth-jwt-token contains invalid characters"))?;
        token.set_sensitive(true);
        Ok(client.with_token(token))
    }

    /// Like [`client`](Self::client), without a user or token.
    pub(crate) fn anonymous_client(&self) -> Result<Client, Failure> {
        let mut config = self.global.config()?;
        config.user = None;
        Ok(connect(&config)?.with_timeout(self.global.command_timeout))
    }

    pub(crate) fn is_endpoint(&self, url: &str) -> bool {
        let endpoints = &self.global.endpoints;
        endpoints.iter().any(|it| address(it) == address(url))
    }

    /// A client for one of `--endpoints` that has the credentials of `client`. Any other URL needs a `Route`.
    #[expect(clippy::disallowed_methods, reason = "the user chose the URL")]
    pub(crate) fn at_endpoint(&self, client: &Client, url: &str) -> Result<Client, Error> {
        if !self.is_endpoint(url) {
            let text = format!("{url} is not in --endpoints");
            return Err(Status::new(Code::FailedPrecondition, text).into());
        }
        client.at(url)
    }

    /// A survey of the cluster at `--endpoints`, which logs in through `client`.
    pub(crate) fn survey<'a>(
        &self,
        client: &Client,
        transport: &'a dyn Transport,
    ) -> Result<Survey<'a>, Failure> {
        let anonymous = self.anonymous_client()?;
        Ok(Survey {
            prober: anonymous.clone(),
            clients: Clients {
                anonymous,
                user: client.clone(),
            },
            transport,
            endpoints: self.global.endpoints.clone(),
            preference: Preference::ClientUrl,
            timeouts: self.probe_timeouts(),
        })
    }

    fn probe_timeouts(&self) -> Timeouts {
        let connect = self.global.command_timeout;
        let status = STATUS_TIMEOUT.max(self.global.dial_timeout).min(connect);
        let dial = self.global.dial_timeout.min(connect);
        Timeouts {
            dial,
            connect,
            status,
        }
    }

    /// Connects and logs in, within the dial timeout plus the command timeout. After a timeout, prints the cause.
    pub(crate) async fn connect(&self, client: &Client) -> Result<(), Failure> {
        let mut cause = None;
        let attempts = async {
            loop {
                match client.connect().await {
                    Err(error) if error.code() == Some(Code::Unavailable) => {
                        cause = Some(error);
                        tokio::time::sleep(CONNECT_PAUSE).await;
                    }
                    outcome => return outcome,
                }
            }
        };
        let timeout = self
            .global
            .dial_timeout
            .saturating_add(self.global.command_timeout);
        if let Ok(outcome) = tokio::time::timeout(timeout, Box::pin(attempts)).await {
            return Ok(outcome?);
        }
        match cause {
            Some(cause) => tell(format_args!("{NO_ENDPOINT}: {cause}"))?,
            None => tell(format_args!("no response: {TIMEOUT_HINT}"))?,
        }
        Err(Failure::timed_out(Exit::Connection))
    }

    /// Starts a command that runs until it is stopped. Like etcdctl, it fails without a server only if it has to log in
    /// as `user`.
    pub(crate) async fn connect_or_wait(&self, client: &Client, user: &str) -> Result<(), Failure> {
        match self.connect(client).await {
            Err(_) if user.is_empty() => tell("waiting for a server"),
            outcome => outcome,
        }
    }

    /// Lets a request take as long as its server needs, but fails if no server is reachable.
    pub(crate) async fn while_reachable<T>(
        &self,
        client: &Client,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        self.connect(client).await?;
        let unreachable = async {
            loop {
                tokio::time::sleep(REACHABLE_INTERVAL).await;
                if let Err(failure) = self.connect(client).await {
                    return failure;
                }
            }
        };
        tokio::select! {
            biased;
            response = request => checked(client, response),
            failure = unreachable => Err(failure),
        }
    }

    /// What long work may take.
    pub(crate) fn long_timeout(&self) -> Option<Duration> {
        let given = Some(self.global.command_timeout);
        given.filter(|_| self.bounds_long_work)
    }

    /// The timeout for work that grows with the database: unlimited, unless `--command-timeout` is set.
    pub(crate) fn scan_timeout(&self) -> Duration {
        self.long_timeout().unwrap_or(Duration::MAX)
    }

    /// Runs requests with [`Self::scan_timeout`]. Without a connection they time out like any other request, and keepalive
    /// pings close the connection to a frozen member.
    pub(crate) async fn scan<T>(
        &self,
        client: &Client,
        requests: impl AsyncFnOnce(Client) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let timeout = self.global.command_timeout;
        let unreachable = async {
            loop {
                tokio::time::sleep(timeout).await;
                let connected = tokio::time::timeout(timeout, client.connect()).await;
                if !matches!(connected, Ok(Ok(()))) {
                    return Status::new(Code::DeadlineExceeded, "context deadline exceeded");
                }
            }
        };
        tokio::select! {
            biased;
            response = Box::pin(requests(client.clone().with_timeout(self.scan_timeout()))) => response,
            status = Box::pin(unreachable) => Err(status.into()),
        }
    }

    pub(crate) fn print(&self, answer: &Answer) -> Result<(), Failure> {
        self.form.print(answer)
    }

    /// Prints an answer, or says why there is none.
    pub(crate) fn show<T>(
        &self,
        client: &Client,
        answer: Result<T, Error>,
        show: impl FnOnce(T) -> Answer,
    ) -> Result<(), Failure> {
        self.print(&show(checked(client, answer)?))
    }
}

/// The answer; behind a timeout may stand that no server was reached, which is told.
pub(crate) fn checked<T>(client: &Client, answer: Result<T, Error>) -> Result<T, Failure> {
    let error = match answer {
        Ok(answer) => return Ok(answer),
        Err(error) => error,
    };
    if error.code() == Some(Code::DeadlineExceeded) {
        report_unreachable(client)?;
    }
    Err(error.into())
}

/// Prints the cause if the client's last request reached no server. etcdctl's error for that is only a timeout.
pub(crate) fn report_unreachable(client: &Client) -> Result<(), Failure> {
    match client.unreachable() {
        Some(reason) => tell(format_args!("{NO_ENDPOINT}: {reason}")),
        None => Ok(()),
    }
}
