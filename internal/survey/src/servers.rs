//! The server behind each endpoint and advertised client URL, and whether they all are in one cluster.
//!
//! Equal IDs prove nothing: `--force-new-cluster`, a copied directory and a restore with the same token all keep the
//! cluster ID. A [`Conflict`] is an observation that one cluster cannot produce.
use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::OnceCell;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{Member, ResponseHeader};
use varve_diagnosis::failure::{Cause, Failure};

use crate::admit::{Admission, server_id};
use crate::clients::Clients;
use crate::probe::{self, proves_quorum_of, request_failure};
use crate::roster::Roster;
use crate::survey::Survey;
use crate::twins::Process;
use crate::urls::{address, own_urls};

/// The pause before servers that contradict each other are queried again.
const RECHECK_AFTER: Duration = Duration::from_millis(500);

/// What a server reports about itself. It changes only with a restart or an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    pub cluster_id: u64,
    pub member_id: u64,
    pub leader: u64,
    pub term: u64,
    /// From its own entry in its own member list.
    client_urls: Option<Vec<String>>,
    process: Option<Process>,
    /// Whether only the IDs and the process's start are known, because the server was sent no credentials.
    pub is_partial: bool,
}

impl Claims {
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
pub struct View {
    pub url: String,
    /// Whether the URL is an endpoint.
    pub is_given: bool,
    pub claims: Claims,
    pub revision: i64,
    pub members: Vec<Member>,
    /// The revision at a second query, if that returned the same claims.
    later_revision: Option<i64>,
    /// Whether it served a linearizable read between the two queries.
    has_quorum: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    ClusterIds,
    TwoLeaders,
    DuplicateMember,
}

impl Conflict {
    /// The conflict that the first query suggests. An election, a restart or a write can explain all but the first kind.
    fn suspected(a: &View, b: &View) -> Option<Self> {
        let (ours, theirs) = (&a.claims, &b.claims);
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
                a.claims.is_other_process(&b.claims) || later_a < b.revision || later_b < a.revision
            }),
        })
    }
}

/// A URL that did not return its status.
#[derive(Debug)]
pub struct Unidentified {
    pub url: String,
    /// Whether the URL is an endpoint.
    pub is_given: bool,
    pub error: Failure,
    /// From its metrics, which need no credentials.
    pub member_id: Option<u64>,
}

/// The servers behind all known URLs.
#[derive(Debug, Default)]
pub struct Servers {
    pub views: Vec<View>,
    pub unidentified: Vec<Unidentified>,
}

impl Survey<'_> {
    /// Queries the endpoints, then the client URLs that they list.
    ///
    /// `new_client` returns a client of the user that has no token yet, because one cluster's is not valid in another.
    pub async fn servers<E>(
        &self,
        new_client: impl Fn() -> Result<Client, E>,
    ) -> Result<Servers, E> {
        let (mut servers, mut known) = (Servers::default(), HashSet::new());
        let mut is_new = |url: &&String| known.insert(address(url));
        let mut given = Vec::new();
        for url in self.endpoints.iter().filter(&mut is_new) {
            given.extend(Server::new(self, url, None, new_client()?));
        }
        let (targets, roster) = join(Box::pin(servers.add(given)), Box::pin(self.roster())).await;

        let mut advertised = Vec::new();
        for view in &servers.views {
            for member in &view.members {
                let urls = own_urls(member, &view.members, self.transport.requires_tls());
                for url in urls.unwrap_or_default().into_iter().filter(&mut is_new) {
                    advertised.extend(Server::new(self, url, Some(&roster), new_client()?));
                }
            }
        }
        let advertised = servers.add(advertised).await;

        let needs_recheck = servers
            .pairs()
            .any(|(a, b)| Conflict::suspected(a, b).is_some() && Conflict::proven(a, b).is_none());
        if needs_recheck {
            tokio::time::sleep(RECHECK_AFTER).await;
            let pairs = targets.iter().chain(&advertised).zip(&mut servers.views);
            join_all(pairs.map(|(server, view)| server.recheck(view))).await;
        }
        Ok(servers)
    }
}

impl Servers {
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

    pub fn conflicts(&self) -> impl Iterator<Item = (Conflict, &View, &View)> {
        self.pairs()
            .filter_map(|(a, b)| Some((Conflict::proven(a, b)?, a, b)))
    }
}

/// Why a server is sent no credentials, and its IDs if it has revealed them.
type Refusal = (Failure, Option<ResponseHeader>);

/// The connections to one URL.
struct Server<'a> {
    survey: &'a Survey<'a>,
    url: String,
    /// The cluster that an advertised URL is checked against. `None` for an endpoint.
    advertised_in: Option<&'a Roster>,
    anonymous: Client,
    /// Has the user's credentials, and still leads to the endpoints.
    unrouted: Client,
    user: OnceCell<Result<Client, Refusal>>,
}

impl<'a> Server<'a> {
    /// `None` if the URL is invalid.
    fn new(
        survey: &'a Survey<'a>,
        url: &str,
        advertised_in: Option<&'a Roster>,
        unrouted: Client,
    ) -> Option<Self> {
        Some(Self {
            survey,
            url: url.to_owned(),
            advertised_in,
            anonymous: survey.prober.at(url).ok()?,
            unrouted,
            user: OnceCell::new(),
        })
    }

    async fn user(&self) -> &Result<Client, Refusal> {
        self.user.get_or_init(|| Box::pin(self.admit())).await
    }

    async fn admit(&self) -> Result<Client, Refusal> {
        let empty = Roster::default();
        let roster = self.advertised_in.unwrap_or(&empty);
        let Admission { sender, verdict } = self.survey.admission(&self.url, roster).await;
        let failure = match verdict {
            Err(failure) => failure,
            // Equal IDs do not show that this is the endpoint's server.
            Ok(_) if sender.is_some_and(|it| roster.has_endpoint_of(it.member_id)) => {
                Failure::new(Cause::OutOfReach, "the member is checked at its endpoint")
            }
            Ok(route) => {
                let client = route.client(&self.unrouted);
                return client.map_err(|error| (request_failure(&error), None));
            }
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
        Err((failure, sender))
    }

    /// The clients, of which none logs in unless the server may be sent credentials.
    async fn clients(&self) -> Clients {
        Clients {
            anonymous: self.anonymous.clone(),
            user: self
                .user()
                .await
                .as_ref()
                .unwrap_or(&self.anonymous)
                .clone(),
        }
    }

    async fn view(&self) -> Result<View, Unidentified> {
        // Logging in needs quorum, so the first attempt has no credentials.
        let timeouts = self.survey.timeouts;
        let status = async {
            match probe::status(&self.anonymous, timeouts).await {
                Err(failure) if matches!(failure.cause, Cause::LoginRejected | Cause::Unknown) => {
                    let user = self.user().await.clone()?;
                    probe::status(&user, timeouts)
                        .await
                        .map_err(|it| (it, None))
                }
                outcome => outcome.map_err(|it| (it, None)),
            }
        };
        let (status, metrics) = join(Box::pin(status), self.survey.public_metrics(&self.url)).await;
        let metrics = metrics.unwrap_or_default();
        let (scraped_id, is_given) = (server_id(&metrics), self.advertised_in.is_none());
        let base = |header: ResponseHeader| {
            let process = Process::of(&metrics).filter(|it| it.member_id == header.member_id);
            View {
                url: self.url.clone(),
                is_given,
                claims: Claims {
                    cluster_id: header.cluster_id,
                    member_id: header.member_id,
                    process,
                    is_partial: true,
                    ..Claims::default()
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
            claims: Claims {
                leader: status.leader,
                term: status.raft_term,
                client_urls: own.map(|member| member.client_urls.clone()),
                is_partial: false,
                ..base.claims
            },
            revision: header.revision,
            members,
            ..base
        })
    }

    async fn recheck(&self, view: &mut View) {
        if view.claims.leader != 0 {
            let clients = self.clients().await;
            let read = clients.request(probe::read).await;
            view.has_quorum = proves_quorum_of(view.claims.member_id, read);
        }
        let again = self.view().await.ok();
        let again = again.filter(|again| again.claims == view.claims);
        view.later_revision = again.map(|again| again.revision);
    }
}

#[cfg(test)]
mod tests;
