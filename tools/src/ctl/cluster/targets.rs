//! The URLs of a command that addresses each server separately: `--endpoints`, or with `--cluster` all client URLs.
use futures_util::future::join_all;
use varve_client::proto::etcdserverpb::MemberListRequest;
use varve_client::{Client, Code, Error, Method, Status};
use varve_diagnosis::failure::{Cause, plain};
use varve_survey::Roster;
use varve_survey::urls::address;

use crate::ctl::context::{Context, report_unreachable};
use crate::ctl::failure::{Failure, TIMEOUT_HINT, words};
use crate::ctl::http::Http;
use crate::ctl::output::tell;

/// Needs no credentials, and does no work.
const PING: Method = Method::once("/grpc.health.v1.Health/Check");

pub(super) struct Targets<'a> {
    context: &'a Context,
    client: Client,
    pub(super) urls: Vec<String>,
    /// What the URLs are checked against, unless all of them are in `--endpoints`.
    cluster: Option<(Http, Roster)>,
}

/// The outcome of a request to one URL.
pub(super) struct Outcome<T> {
    pub(super) response: Result<T, Error>,
    /// The connection error, if no server was reached.
    pub(super) unreachable: Option<Status>,
}

impl<T> Outcome<T> {
    fn failed(error: Error, unreachable: Option<Status>) -> Self {
        Self {
            response: Err(error),
            unreachable,
        }
    }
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
            let is_usable = |url: &String| client.at(url).is_ok();
            if urls.iter().any(is_usable) {
                urls.retain(is_usable);
            }
            urls
        };
        let members = list.members.iter();
        targets.urls = members
            .flat_map(|it| usable(it.client_urls.clone()))
            .collect();
        if !targets.urls.iter().all(|url| targets.is_endpoint(url)) {
            let http = Http::new(&context.global)?;
            let survey = context.survey(&targets.client, &http)?;
            let roster = Box::pin(survey.roster_for_all_urls(list)).await;
            drop(survey);
            targets.cluster = Some((http, roster));
        }
        Ok(targets)
    }

    fn is_endpoint(&self, url: &str) -> bool {
        let endpoints = &self.context.global.endpoints;
        endpoints.iter().any(|it| address(it) == address(url))
    }

    /// Sends `request` to `url`, if the survey admits it.
    pub(super) async fn ask<T>(
        &self,
        url: &str,
        request: &impl AsyncFn(Client) -> Result<T, Error>,
    ) -> Result<Outcome<T>, Failure> {
        let client = match self.client.at(url) {
            Ok(client) => client,
            Err(error) => return Ok(Outcome::failed(error, None)),
        };
        if let Some((http, roster)) = self.cluster.as_ref().filter(|_| !self.is_endpoint(url)) {
            let survey = self.context.survey(&self.client, http)?;
            // As in etcdctl, a member that is down has until the timeout to come back.
            let anonymous = survey.prober.at(url)?;
            if let Err(error) = Box::pin(anonymous.call(PING, &[])).await
                && let Some(reason) = anonymous.unreachable()
            {
                return Ok(Outcome::failed(error, Some(reason)));
            }
            if let Err(why) = Box::pin(survey.admit(url, roster)).await.verdict {
                let code = match why.cause {
                    Cause::TimedOut => Code::DeadlineExceeded,
                    _ => Code::FailedPrecondition,
                };
                let status = Status::new(code, format!("not sent: {}", plain(&why.text)));
                return Ok(Outcome::failed(status.into(), None));
            }
        }
        Ok(Outcome {
            response: Box::pin(request(client.clone())).await,
            unreachable: client.unreachable(),
        })
    }

    /// Sends `request` to all URLs concurrently. Prints which ones were unreachable, and why.
    pub(super) async fn ask_all<T>(
        &self,
        request: impl AsyncFn(Client) -> Result<T, Error>,
    ) -> Result<Vec<(String, Result<T, Error>)>, Failure> {
        let outcomes = join_all(self.urls.iter().map(|url| self.ask(url, &request))).await;
        let mut responses = Vec::new();
        for (url, outcome) in self.urls.iter().zip(outcomes) {
            let Outcome {
                response,
                unreachable,
            } = outcome?;
            if let Some(reason) = unreachable {
                tell(format_args!("failed to connect to {url}: {reason}"))?;
            } else if !self.context.global.user.is_empty()
                && response.as_ref().err().and_then(Error::code) == Some(Code::DeadlineExceeded)
            {
                tell(format_args!("no response from {url}: {TIMEOUT_HINT}"))?;
            }
            responses.push((url.clone(), response));
        }
        Ok(responses)
    }
}
