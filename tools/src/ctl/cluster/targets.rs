//! The URLs of a command that addresses each server separately: `--endpoints`, or with `--cluster` all client URLs.
use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::MemberListRequest;
use varve_client::{Client, Code, Error, Method, Status};
use varve_diagnosis::failure::{Cause, plain};
use varve_survey::{Roster, Unconfirmed};

use crate::ctl::context::{Context, report_unreachable};
use crate::ctl::failure::{Failure, TIMEOUT_HINT, words};
use crate::ctl::http::Http;
use crate::ctl::output::{tell, text};

/// Needs no credentials, and does no work.
const PING: Method = Method::once("/grpc.health.v1.Health/Check");

pub(super) struct Targets<'a> {
    context: &'a Context,
    client: Client,
    pub(super) urls: Vec<String>,
    /// What the URLs are checked against, unless all of them are in `--endpoints`.
    cluster: Option<(Http, Roster)>,
}

/// What a request does to its server.
#[derive(Clone, Copy)]
pub(super) enum Effect {
    Read,
    Change,
}

/// The outcome of a request to one URL.
pub(super) struct Outcome<T> {
    pub(super) response: Result<T, Error>,
    /// The connection error, if no server was reached.
    pub(super) unreachable: Option<Status>,
    /// Whether the URL may lead to a clone.
    is_unconfirmed: bool,
}

impl<T> Outcome<T> {
    fn failed(error: Error, unreachable: Option<Status>) -> Self {
        Self {
            response: Err(error),
            unreachable,
            is_unconfirmed: false,
        }
    }
}

/// Fails for a URL that is invalid, or that would expose the credentials of a TLS client.
#[expect(clippy::disallowed_methods, reason = "the client is dropped unused")]
fn check_url(client: &Client, url: &str) -> Result<(), Error> {
    client.at(url).map(drop)
}

impl<'a> Targets<'a> {
    /// With `from_cluster`, omits the plaintext URLs that [`Client::at`] rejects. A member that has no others keeps them,
    /// so that the command fails for it.
    pub(super) async fn new(context: &'a Context, from_cluster: bool) -> Result<Self, Failure> {
        let mut targets = Self {
            context,
            client: context.client()?,
            urls: context.global.endpoints.clone(),
            cluster: None,
        };
        if !from_cluster {
            return Ok(targets);
        }
        let client = &targets.client;
        let request = MemberListRequest { linearizable: true };
        let list = client.member_list(request).await;
        report_unreachable(client)?;
        let list = list.map_err(|error| {
            let text = "failed to fetch endpoints from etcd cluster member list";
            Failure::of_request(&error, format!("{text}: {}", words(&error)))
        })?;
        let usable = |mut urls: Vec<String>| {
            let is_usable = |url: &String| check_url(client, url).is_ok();
            if urls.iter().any(is_usable) {
                urls.retain(is_usable);
            }
            urls
        };
        let members = list.members.iter();
        targets.urls = members
            .flat_map(|it| usable(it.client_urls.clone()))
            .collect();
        if !targets.urls.iter().all(|url| context.is_endpoint(url)) {
            let http = Http::new(&context.global)?;
            let survey = context.survey(&targets.client, &http)?;
            let roster = Box::pin(survey.roster_with(list)).await;
            drop(survey);
            targets.cluster = Some((http, roster));
        }
        Ok(targets)
    }

    /// Sends `request` to `url`, if the survey admits it.
    pub(super) async fn ask<T>(
        &self,
        url: &str,
        effect: Effect,
        request: &impl AsyncFn(Client) -> Result<T, Error>,
    ) -> Result<Outcome<T>, Failure> {
        if let Err(error) = check_url(&self.client, url) {
            return Ok(Outcome::failed(error, None));
        }
        let context = self.context;
        let (client, is_unconfirmed) = match self
            .cluster
            .as_ref()
            .filter(|_| !context.is_endpoint(url))
        {
            None => (context.at_endpoint(&self.client, url)?, false),
            Some((http, roster)) => {
                let survey = context.survey(&self.client, http)?;
                // As in etcdctl, a member that is down has until the timeout to come back.
                #[expect(clippy::disallowed_methods, reason = "the prober has no credentials")]
                let anonymous = survey.prober.at(url)?;
                if let Err(error) = Box::pin(anonymous.call(PING, &[])).await
                    && let Some(reason) = anonymous.unreachable()
                {
                    return Ok(Outcome::failed(error, Some(reason)));
                }
                let verdict = match effect {
                    Effect::Read => survey.admit(url, roster).await,
                    Effect::Change => survey.admit_change(url, roster, &context.client()?).await,
                };
                match verdict {
                    Ok(route) => (route.client(&self.client)?, roster.warns_of(&route)),
                    Err(why) => {
                        let code = match why.cause {
                            Cause::TimedOut => Code::DeadlineExceeded,
                            _ => Code::FailedPrecondition,
                        };
                        let status = Status::new(code, format!("not sent: {}", plain(&why.text)));
                        return Ok(Outcome::failed(status.into(), None));
                    }
                }
            }
        };
        Ok(Outcome {
            response: Box::pin(request(client.clone())).await,
            unreachable: client.unreachable(),
            is_unconfirmed,
        })
    }

    /// Sends a read-only `request` to all URLs concurrently. Prints which ones were unreachable or unconfirmed.
    pub(super) async fn ask_all<T>(
        &self,
        request: impl AsyncFn(Client) -> Result<T, Error>,
    ) -> Result<Vec<(String, Result<T, Error>)>, Failure> {
        let outcomes = join_all(
            self.urls
                .iter()
                .map(|url| self.ask(url, Effect::Read, &request)),
        )
        .await;
        let (mut responses, mut unconfirmed) = (Vec::new(), Vec::new());
        for (url, outcome) in self.urls.iter().zip(outcomes) {
            let Outcome {
                response,
                unreachable,
                is_unconfirmed,
            } = outcome?;
            if is_unconfirmed && response.is_ok() {
                unconfirmed.push(url.clone());
            }
            if let Some(reason) = unreachable {
                tell(format_args!("failed to connect to {url}: {reason}"))?;
            } else if !self.context.global.user.is_empty()
                && response.as_ref().err().and_then(Error::code) == Some(Code::DeadlineExceeded)
            {
                tell(format_args!("no response from {url}: {TIMEOUT_HINT}"))?;
            }
            responses.push((url.clone(), response));
        }
        if let Some(warning) = Unconfirmed::new(unconfirmed) {
            tell(text::line(&format!("Warning: {warning}")))?;
        }
        Ok(responses)
    }
}
