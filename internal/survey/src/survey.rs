//! The connections and settings of a survey.
use std::time::Duration;

use varve_client::proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use varve_client::{Client, Error};

use crate::clients::Clients;
use crate::probe::{Timeouts, connect};
use crate::route::Route;
use crate::transport::Transport;

/// A random choice among five members misses one this often less than once in a thousand times.
pub const MAX_ATTEMPTS: u32 = 32;

/// How the endpoints and the client URLs are used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preference {
    /// An endpoint may be a load balancer, so a member's status comes from its client URL if that is known to lead
    /// to the same cluster.
    ClientUrl,
    /// For reports about the keys' history. Behind a tunnel, [`Survey::ask`] also skips the loopback URLs that several
    /// members share.
    Endpoint,
    /// The first endpoint is the clients' existing connection. Its member's client URL is used only if the metrics are
    /// unavailable there.
    Connection,
}

/// Finds and queries the members of one cluster.
pub struct Survey<'a> {
    pub clients: Clients,
    /// Identifies the servers at advertised URLs, so it must have no user or token.
    pub prober: Client,
    pub transport: &'a dyn Transport,
    /// The URLs that the user chose.
    pub endpoints: Vec<String>,
    pub preference: Preference,
    pub timeouts: Timeouts,
}

impl std::fmt::Debug for Survey<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("Survey");
        fields.field("preference", &self.preference);
        fields.finish_non_exhaustive()
    }
}

impl Survey<'_> {
    /// Applies `timeout` to each connection attempt and gRPC request.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self {
            clients: Clients {
                anonymous: self.clients.anonymous.with_timeout(timeout),
                user: self.clients.user.with_timeout(timeout),
            },
            timeouts: Timeouts {
                dial: self.timeouts.dial.min(timeout),
                ..Timeouts::all(timeout)
            },
            ..self
        }
    }

    /// Logs in, and gets one server's member list. Waits for any endpoint, and needs no quorum unless the login does.
    pub async fn list(&self) -> Result<MemberListResponse, Error> {
        Box::pin(self.clients.user.member_list(MemberListRequest::default())).await
    }

    /// The routes to the endpoints, in their order.
    pub fn endpoint_routes(&self) -> Vec<Route> {
        let endpoints = self.endpoints.iter();
        endpoints.map(|url| Route::endpoint(url)).collect()
    }

    /// The endpoint of [`Preference::Connection`].
    pub(crate) fn connection(&self) -> Option<&String> {
        let first = self.endpoints.first();
        first.filter(|_| self.preference == Preference::Connection)
    }

    /// The clients for an endpoint. Another member that advertises the connection's URL needs its own connection.
    pub(crate) fn clients_at(&self, route: &Route) -> Result<Clients, Error> {
        if self.connection().is_some_and(|it| it == route.url()) {
            return Ok(self.clients.clone());
        }
        self.clients.at(route)
    }

    /// Unlike a request, this does not wait for a server that is down.
    pub(crate) async fn connect(&self, route: &Route) -> Result<Clients, String> {
        let clients = self.clients_at(route).map_err(|error| error.to_string())?;
        let connected = connect(&clients.anonymous, self.timeouts.connect).await;
        connected.map_err(|failure| failure.text)?;
        Ok(clients)
    }
}
