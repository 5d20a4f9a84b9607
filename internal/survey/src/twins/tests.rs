use std::time::Duration;

use futures_util::future::BoxFuture;
use varve_client::Config;
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, ResponseHeader};

use super::*;
use crate::admit::BESIDE_TWIN;
use crate::probe::Timeouts;
use crate::{Clients, HttpError, Preference, Reply, Transport};

const TUNNEL: &str = "http://tunnel.invalid:2379";
const URLS: [&str; 2] = ["http://a.invalid:2379", "http://b.invalid:2379"];

/// Members 1 and 2 at [`URLS`], whose start time is 2, and a server at [`TUNNEL`].
struct Servers {
    /// The member ID and the start time in the tunnel's metrics.
    tunnel: Option<(u64, u32)>,
    is_first_url_down: bool,
}

impl Transport for Servers {
    fn requires_tls(&self) -> bool {
        false
    }

    fn metrics<'a>(&'a self, route: &'a Route) -> BoxFuture<'a, Result<Reply, String>> {
        panic!("sent credentials to {route:?}")
    }

    fn report<'a>(
        &'a self,
        route: &'a Route,
        _: &'a str,
    ) -> BoxFuture<'a, Result<Reply, HttpError>> {
        panic!("sent credentials to {route:?}")
    }

    fn probe<'a>(&'a self, url: &'a str, _: &'a str) -> BoxFuture<'a, Option<Reply>> {
        let process = match URLS.iter().position(|it| *it == url) {
            None => self.tunnel,
            Some(0) => (!self.is_first_url_down).then_some((1, 2)),
            Some(_) => Some((2, 2)),
        };
        let reply = process.map(|(id, start)| {
            Reply::new(format!(
                "etcd_server_id{{server_id=\"{id}\"}} 1\nprocess_start_time_seconds {start}\n"
            ))
        });
        Box::pin(std::future::ready(reply))
    }
}

/// Whether the route to member 2 is confirmed, or why there is none. The tunnel has sent the member list of member 1,
/// unless `is_login_rejected`.
async fn verdict(servers: Servers, is_login_rejected: bool) -> Result<bool, String> {
    // It never connects, because every server identifies itself over HTTP.
    let client = Client::new(&Config::new([TUNNEL])).unwrap();
    let survey = Survey {
        clients: Clients {
            anonymous: client.clone(),
            user: client.clone(),
        },
        prober: client,
        transport: &servers,
        endpoints: vec![TUNNEL.to_owned()],
        preference: Preference::ClientUrl,
        timeouts: Timeouts::all(Duration::from_secs(5)),
    };
    let member = |(id, url): (u64, &str)| Member {
        id,
        client_urls: vec![url.to_owned()],
        ..Member::default()
    };
    let list = MemberListResponse {
        header: Some(ResponseHeader {
            cluster_id: 7,
            member_id: 1,
            ..ResponseHeader::default()
        }),
        members: (1..).zip(URLS).map(member).collect(),
    };
    let mut roster = Roster::default();
    roster.add(list.clone()).unwrap();
    let list = (!is_login_rejected).then_some(list);
    roster.add_endpoint(TUNNEL.to_owned(), list.ok_or_else(String::new));
    let route = survey.admit(URLS[1], &roster).await;
    route.map(|it| it.is_confirmed()).map_err(|why| why.text)
}

#[tokio::test]
async fn the_endpoints_process_decides_for_the_urls_of_all_members() {
    let twin = || Err(BESIDE_TWIN.to_owned());
    for (tunnel, is_first_url_down, expected) in [
        (Some((1, 2)), false, Ok(true)),
        (Some((1, 1)), false, twin()),
        // A load balancer has passed the request for the metrics to another member.
        (Some((2, 2)), true, Ok(true)),
        (Some((2, 1)), true, twin()),
        (Some((1, 2)), true, Ok(false)),
        (None, false, Ok(false)),
    ] {
        for is_login_rejected in [false, true] {
            let servers = Servers {
                tunnel,
                is_first_url_down,
            };
            let actual = verdict(servers, is_login_rejected).await;
            assert_eq!(actual, expected, "{tunnel:?} {is_first_url_down}");
        }
    }
}

#[test]
fn a_loopback_endpoint_may_be_a_tunnel_if_its_member_has_another_url() {
    let [local, remote] = ["http://127.0.0.1:2379", URLS[0]].map(str::to_owned);
    assert!(is_direct(&local, &[&local]));
    assert!(is_direct(&remote, &[&local, &remote]));
    assert!(!is_direct(&local, &[&local, &remote]));
}
