//! Whether the endpoints, and the client URLs that their members advertise, all lead to one cluster.
//!
//! Equal IDs prove nothing: `--force-new-cluster`, a copied directory and a restore with the same token all keep the
//! cluster ID. A [`Conflict`] is an observation that one cluster cannot produce.
use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::OnceCell;
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, ResponseHeader};
use varve_diagnosis::failure::{Cause, Failure as Failed};
use varve_diagnosis::{Finding, Metrics, name_of};
use varve_survey::probe::{self, proves_quorum};
use varve_survey::urls::{address, own_urls};
use varve_survey::{Admission, Clients, Process, Roster, Seen, Survey, Transport as _, server_id};

use crate::ctl::context::Context;
use crate::ctl::failure::Failure;
use crate::ctl::http::Http;

/// The pause before servers that contradict each other are queried again.
const RECHECK_AFTER: Duration = Duration::from_millis(500);

/// What a server reports about itself. It changes only with a restart or an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Identity {
    cluster_id: u64,
    member_id: u64,
    leader: u64,
    term: u64,
    /// From its own entry in its own member list.
    client_urls: Option<Vec<String>>,
    process: Option<Process>,
    /// Whether only the IDs and the process's start are known, because the server was sent no credentials.
    is_partial: bool,
}

impl Identity {
    fn has_other_leader(&self, other: &Self) -> bool {
        self.leader != 0 && other.leader != 0 && self.leader != other.leader
    }

    /// Whether one process cannot report both at the same time.
    fn is_other_process(&self, other: &Self) -> bool {
        let urls = self.client_urls.as_ref().zip(other.client_urls.as_ref());
        self.has_other_leader(other)
            || !self.is_partial && !other.is_partial && self.term != other.term
            || urls.is_some_and(|(ours, theirs)| ours != theirs)
            || Process::is_same(self.process, other.process) == Some(false)
    }
}

/// The server at one URL.
#[derive(Clone, Debug, Default)]
struct View {
    url: String,
    /// Whether the URL is in `--endpoints`.
    is_given: bool,
    identity: Identity,
    revision: i64,
    members: Vec<Member>,
    /// The revision at a second query, if that returned the same identity.
    later_revision: Option<i64>,
    /// Whether it served a linearizable read between the two queries.
    has_quorum: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Conflict {
    ClusterIds,
    TwoLeaders,
    DuplicateMember,
}

impl Conflict {
    /// The conflict that the first query suggests. An election, a restart or a write can explain all but the first kind.
    fn suspected(a: &View, b: &View) -> Option<Self> {
        let (ours, theirs) = (&a.identity, &b.identity);
        if ours.cluster_id != theirs.cluster_id {
            Some(Self::ClusterIds)
        } else if ours.member_id == theirs.member_id {
            let has_revisions = !ours.is_partial && !theirs.is_partial;
            (ours.is_other_process(theirs) || has_revisions && a.revision != b.revision)
                .then_some(Self::DuplicateMember)
        } else {
            ours.has_other_leader(theirs).then_some(Self::TwoLeaders)
        }
    }

    fn proven(a: &View, b: &View) -> Option<Self> {
        let later = a.later_revision.zip(b.later_revision);
        Self::suspected(a, b).filter(|conflict| match conflict {
            Self::ClusterIds => true,
            // A deposed leader cannot confirm a read that begins after its successor's election.
            Self::TwoLeaders => later.is_some() && a.has_quorum && b.has_quorum,
            // One member's revision never decreases.
            Self::DuplicateMember => later.is_some_and(|(later_a, later_b)| {
                a.identity.is_other_process(&b.identity)
                    || later_a < b.revision
                    || later_b < a.revision
            }),
        })
    }

    fn explain(self, a: &str, b: &str) -> String {
        const CAUSE: &str = "The cluster ID is the same, as after --force-new-cluster, a restore or a copy of a data directory.";
        match self {
            Self::ClusterIds => format!("{a} and {b} have different cluster IDs."),
            Self::TwoLeaders => {
                format!("{a} and {b} each have a quorum, under different leaders. {CAUSE}")
            }
            Self::DuplicateMember => {
                format!("{a} and {b} are separate servers with one member ID. {CAUSE}")
            }
        }
    }
}

/// A URL that did not return its status.
#[derive(Debug)]
struct Unidentified {
    url: String,
    /// Whether the URL is in `--endpoints`.
    is_given: bool,
    error: Failed,
    /// From its metrics, which need no credentials.
    member_id: Option<u64>,
}

/// The servers behind all known URLs.
#[derive(Debug, Default)]
pub(super) struct Servers {
    views: Vec<View>,
    unidentified: Vec<Unidentified>,
}

impl Servers {
    pub(super) async fn query(context: &Context, http: &Http) -> Result<Self, Failure> {
        let given = &context.global.endpoints;
        let survey = context.survey(&context.client()?, http)?;
        let (mut servers, mut known) = (Self::default(), HashSet::new());
        let mut is_new = |url: &&String| known.insert(address(url));
        let mut targets = Vec::new();
        for url in given.iter().filter(&mut is_new) {
            targets.push(Server::new(context, http, url, None)?);
        }
        let mut targets = servers.add(targets).await;

        let mut roster = servers.roster();
        Box::pin(survey.compare_routes(&mut roster)).await;
        let lists = servers.views.iter().map(|view| &view.members);
        let advertised = lists
            .flat_map(|list| {
                list.iter()
                    .map(|it| own_urls(it, list, http.requires_tls()))
            })
            .flat_map(Result::unwrap_or_default)
            .filter(is_new)
            .filter_map(|url| Server::new(context, http, url, Some((&survey, &roster))).ok());
        let advertised = advertised.collect();
        targets.extend(servers.add(advertised).await);

        let needs_recheck = servers
            .pairs()
            .any(|(a, b)| Conflict::suspected(a, b).is_some() && Conflict::proven(a, b).is_none());
        if needs_recheck {
            tokio::time::sleep(RECHECK_AFTER).await;
            let pairs = targets.iter().zip(&mut servers.views);
            join_all(pairs.map(|(server, view)| server.recheck(view))).await;
        }
        Ok(servers)
    }

    /// The cluster of the first endpoint that has identified itself.
    fn roster(&self) -> Roster {
        let mut roster = Roster::default();
        for view in &self.views {
            let list = MemberListResponse {
                header: Some(ResponseHeader {
                    cluster_id: view.identity.cluster_id,
                    member_id: view.identity.member_id,
                    ..ResponseHeader::default()
                }),
                members: view.members.clone(),
            };
            roster.add_endpoint(view.url.clone(), Ok(list));
        }
        roster
    }

    /// Queries the servers, and returns one for each view that was added.
    async fn add<'a>(&mut self, mut targets: Vec<Server<'a>>) -> Vec<Server<'a>> {
        let mut outcomes = join_all(targets.iter().map(Server::view)).await.into_iter();
        targets.retain(|_| match outcomes.next() {
            Some(Ok(view)) => {
                self.views.push(view);
                true
            }
            outcome => {
                self.unidentified.extend(outcome.and_then(Result::err));
                false
            }
        });
        targets
    }

    fn pairs(&self) -> impl Iterator<Item = (&View, &View)> {
        let views = self.views.iter().enumerate();
        views.flat_map(|(at, a)| self.views[at + 1..].iter().map(move |b| (a, b)))
    }

    fn conflicts(&self) -> impl Iterator<Item = (Conflict, &View, &View)> {
        self.pairs()
            .filter_map(|(a, b)| Some((Conflict::proven(a, b)?, a, b)))
    }

    /// Whether the other checks could mix up two clusters. They exclude an advertised URL with another cluster ID.
    pub(super) fn are_ambiguous(&self) -> bool {
        self.conflicts()
            .any(|(conflict, a, b)| conflict != Conflict::ClusterIds || a.is_given && b.is_given)
    }

    /// Reports a second cluster, with the state of each server. Empty if there is none.
    pub(super) fn split(&self) -> Vec<Finding> {
        let Some((conflict, a, b)) = self.conflicts().min_by_key(|(conflict, ..)| *conflict) else {
            return Vec::new();
        };
        let finding = Finding::bad(
            "The endpoints or their members' URLs lead to different clusters",
            conflict.explain(&a.url, &b.url),
        )
        .step("If clients use both, their writes diverge and cannot be merged. Decide which cluster is authoritative, then stop the other or cut off its clients.")
        .step("Keep the other cluster's data directories. `etcd-dump-db diff` shows the writes that only it has.");
        let states = self.views.iter().map(View::describe);
        std::iter::once(finding).chain(states).collect()
    }

    /// Reports the URLs that the checks of the listed members do not cover.
    pub(super) fn unchecked(&self, seen: &[Seen]) -> Vec<Finding> {
        // A gRPC proxy lists itself, without an ID, instead of the members.
        let is_listed = |id| seen.iter().any(|it| [0, id].contains(&it.member.id));
        let unlisted = |url: &str, id: u64| {
            Finding::bad(
                format!("Endpoint {url} is member {id:x}, which is not in the member list"),
                "It was just added, was removed, was left out by a restore or --force-new-cluster, or belongs to another cluster.",
            )
            .step("If this persists, remove the endpoint from all clients.")
        };
        let views = self.views.iter();
        let mut findings: Vec<_> = views
            .filter(|view| view.is_given && !is_listed(view.identity.member_id))
            .map(|view| unlisted(&view.url, view.identity.member_id))
            .collect();
        for endpoint in &self.unidentified {
            let url = &endpoint.url;
            let is_reported = seen.iter().any(|it| {
                it.status.is_err() && address(&it.url) == address(url)
                    || it.bypassed.is_some()
                        && !endpoint.is_given
                        && it.member.client_urls.contains(url)
            });
            match endpoint.member_id {
                Some(id) if endpoint.is_given && !is_listed(id) => findings.push(unlisted(url, id)),
                _ if is_reported => {}
                _ if !endpoint.is_given => findings.push(Finding::note(
                    format!("The advertised client URL {url} could not be checked"),
                    format!("Failed to get its status: {}.", endpoint.error),
                )),
                _ => findings.push(Finding::note(
                    format!("Endpoint {url} could not be identified"),
                    format!("Failed to get its status: {}.", endpoint.error),
                )),
            }
        }
        findings
    }
}

impl View {
    fn describe(&self) -> Finding {
        let Identity {
            cluster_id,
            member_id,
            leader,
            term,
            ..
        } = self.identity;
        let name = |id| {
            let member = self.members.iter().find(|member| member.id == id);
            member.map_or_else(|| format!("{id:x}"), name_of)
        };
        let server = format!(
            "{} is member {} of cluster {cluster_id:x}",
            self.url,
            name(member_id)
        );
        if self.identity.is_partial {
            return Finding::note(
                server,
                "It was sent no credentials, so its state is unknown.",
            );
        }
        let leader = match leader {
            0 => "no leader".to_owned(),
            id => format!("leader {}", name(id)),
        };
        let what = format!(
            "{server}: {leader}, term {term}, revision {}",
            self.revision
        );
        Finding::note(what, "")
    }
}

/// The connections to one URL.
struct Server<'a> {
    url: String,
    /// The survey and the cluster that an advertised URL is checked against. `None` for one of `--endpoints`.
    advertised_in: Option<(&'a Survey<'a>, &'a Roster)>,
    admission: OnceCell<Admission>,
    /// Each server has its own token, because one cluster's is not valid in another.
    clients: Clients,
    context: &'a Context,
    http: &'a Http,
}

impl<'a> Server<'a> {
    fn new(
        context: &'a Context,
        http: &'a Http,
        url: &str,
        advertised_in: Option<(&'a Survey<'a>, &'a Roster)>,
    ) -> Result<Self, Failure> {
        Ok(Self {
            url: url.to_owned(),
            advertised_in,
            admission: OnceCell::new(),
            clients: Clients {
                anonymous: context.anonymous_client()?.at(url)?,
                user: context.client()?.at(url)?,
            },
            context,
            http,
        })
    }

    /// Why the server must not be sent credentials, and its IDs if it has revealed them.
    async fn refusal(&self) -> Option<(Failed, Option<ResponseHeader>)> {
        let (survey, roster) = self.advertised_in?;
        let admit = || Box::pin(survey.admit(&self.url, roster));
        let Admission { sender, verdict } = self.admission.get_or_init(admit).await;
        let failure = match verdict {
            Err(failure) => failure.clone(),
            // Equal IDs do not show that this is the endpoint's server.
            Ok(()) if sender.is_some_and(|it| roster.has_endpoint_of(it.member_id)) => {
                Failed::new(Cause::OutOfReach, "the member is checked at its endpoint")
            }
            Ok(()) => return None,
        };
        // etcd reveals no cluster ID, but a listed member's is the list's.
        let listed = roster
            .list
            .header
            .filter(|_| !failure.cause.is_other_server());
        let sender = sender.and_then(|it| match it.cluster_id {
            0 => Some(ResponseHeader {
                cluster_id: listed?.cluster_id,
                ..it
            }),
            _ => Some(it),
        });
        Some((failure, sender))
    }

    /// The clients, of which none logs in unless the server may be sent credentials.
    async fn clients(&self) -> Clients {
        let mut clients = self.clients.clone();
        if self.refusal().await.is_some() {
            clients.user = clients.anonymous.clone();
        }
        clients
    }

    async fn view(&self) -> Result<View, Unidentified> {
        // Logging in needs quorum, so the first attempt has no credentials.
        let timeouts = self.context.probe_timeouts();
        let status = async {
            match probe::status(&self.clients.anonymous, timeouts).await {
                Err(failure) if matches!(failure.cause, Cause::LoginRejected | Cause::Unknown) => {
                    match self.refusal().await {
                        Some(refusal) => Err(refusal),
                        None => probe::status(&self.clients.user, timeouts)
                            .await
                            .map_err(|it| (it, None)),
                    }
                }
                outcome => outcome.map_err(|it| (it, None)),
            }
        };
        let (status, reply) = futures_util::join!(
            Box::pin(status),
            Box::pin(self.http.get(&self.url, "/metrics")),
        );
        let metrics = reply.map(|reply| Metrics::parse(&reply.body));
        let metrics = metrics.unwrap_or_default();
        let (scraped_id, is_given) = (server_id(&metrics), self.advertised_in.is_none());
        let base = |header: ResponseHeader| {
            let process = Process::of(&metrics).filter(|it| it.member_id == header.member_id);
            View {
                url: self.url.clone(),
                is_given,
                identity: Identity {
                    cluster_id: header.cluster_id,
                    member_id: header.member_id,
                    process,
                    is_partial: true,
                    ..Identity::default()
                },
                ..View::default()
            }
        };
        let status = match status {
            Ok(status) => status,
            Err((_, Some(sender))) => return Ok(base(sender)),
            Err((error, None)) => {
                return Err(Unidentified {
                    url: self.url.clone(),
                    is_given,
                    error,
                    member_id: scraped_id,
                });
            }
        };
        let list = self.clients().await.member_list().await;
        let header = status.header.unwrap_or_default();
        // Behind a load balancer, each response can come from another member.
        let list = list.ok().filter(|list| {
            list.header
                .is_some_and(|own| own.member_id == header.member_id)
        });
        let members = list.map_or_default(|list| list.members);
        let own = members.iter().find(|member| member.id == header.member_id);
        let base = base(header);
        Ok(View {
            identity: Identity {
                leader: status.leader,
                term: status.raft_term,
                client_urls: own.map(|member| member.client_urls.clone()),
                is_partial: false,
                ..base.identity
            },
            revision: header.revision,
            members,
            ..base
        })
    }

    async fn recheck(&self, view: &mut View) {
        if view.identity.leader != 0 {
            let clients = self.clients().await;
            let read = clients.request(|client| async move { client.get("health").await });
            view.has_quorum = proves_quorum(read.await.err());
        }
        let again = self.view().await.ok();
        let again = again.filter(|again| again.identity == view.identity);
        view.later_revision = again.map(|again| again.revision);
    }
}

#[cfg(test)]
mod tests;
