//! A member that only the list in the first round of reports reveals.
use futures_util::future::BoxFuture;
use varve_client::proto::etcdserverpb::ResponseHeader;
use varve_client::{Client, Config};
use varve_server::Server;
use varve_survey::probe::Timeouts;
use varve_survey::{Clients, HttpError, Preference, Reply, Route, Survey, Transport};
use varve_testkit::TIMEOUT;

use crate::diagnosis::endpoint;

/// Moves the client to an up-to-date member when the first report is requested.
struct CatchingUp {
    client: Client,
    current: String,
    /// The ID that the server at any client URL reveals.
    member_id: u64,
}

impl Transport for CatchingUp {
    fn requires_tls(&self) -> bool {
        false
    }

    fn metrics<'a>(&'a self, _: &'a Route) -> BoxFuture<'a, Result<Reply, String>> {
        Box::pin(async { Err("no metrics".to_owned()) })
    }

    fn report<'a>(&'a self, _: &'a Route, _: &'a str) -> BoxFuture<'a, Result<Reply, HttpError>> {
        let current = std::slice::from_ref(&self.current);
        self.client.set_endpoints(current).unwrap();
        Box::pin(async { Ok(Reply::new("null".to_owned())) })
    }

    fn probe<'a>(&'a self, _: &'a str, _: &'a str) -> BoxFuture<'a, Option<Reply>> {
        let sender = ResponseHeader {
            member_id: self.member_id,
            ..ResponseHeader::default()
        };
        Box::pin(std::future::ready(Some(Reply {
            sender: Some(sender),
            ..Reply::new(String::new())
        })))
    }
}

/// `stale` has the IDs of `a`, and does not list `b`.
pub(super) fn check_second_round(stale: &Server, a: &Server, b: &Server) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let client = Client::new(&Config::new([endpoint(stale)])).unwrap();
    let transport = CatchingUp {
        client: client.clone(),
        current: endpoint(a),
        member_id: b.member_id(),
    };
    let survey = Survey {
        clients: Clients {
            anonymous: client.clone(),
            user: client.clone(),
        },
        prober: client,
        transport: &transport,
        endpoints: vec![endpoint(a)],
        preference: Preference::Connection,
        timeouts: Timeouts::all(TIMEOUT),
    };
    let roster = runtime.block_on(Box::pin(survey.roster()));
    assert_eq!(roster.list.members.len(), 1);
    let asked = runtime.block_on(Box::pin(survey.ask::<()>("/varve/watchers")));
    let responses = asked.unwrap().responses.into_iter();
    let reports: Vec<_> = responses.map(|it| (it.member, it.report)).collect();
    assert_eq!(reports, ["a", "b"].map(|name| (name.to_owned(), Ok(()))));
}
