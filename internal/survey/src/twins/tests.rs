use std::time::Duration;

use futures_util::future::BoxFuture;
use varve_client::proto::etcdserverpb::{Member, MemberListResponse, ResponseHeader};
use varve_client::{Client, Config};

use super::*;
use crate::admit::{BESIDE_TWIN, OUT_OF_STEP};
use crate::probe::Timeouts;
use crate::{Clients, HttpError, Preference, Reply, Transport};

const TUNNEL: &str = "http://tunnel.invalid:2379";
const URLS: [&str; 2] = ["http://a.invalid:2379", "http://b.invalid:2379"];

/// Members 1 and 2 at [`URLS`], whose start time and commit index are 2, and a member 1 at [`TUNNEL`].
struct Servers {
    /// The start time and the commit index at the tunnel.
    tunnel: u32,
    is_first_url_down: bool,
}

impl Transport for Servers {
    fn requires_tls(&self) -> bool {
        false
    }

    fn metrics<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Reply, String>> {
        panic!("sent credentials to {url}")
    }

    fn report<'a>(&'a self, url: &'a str, _: &'a str) -> BoxFuture<'a, Result<Reply, HttpError>> {
        panic!("sent credentials to {url}")
    }

    fn probe<'a>(&'a self, url: &'a str, _: &'a str) -> BoxFuture<'a, Option<Reply>> {
        if self.is_first_url_down && url == URLS[0] {
            return Box::pin(std::future::ready(None));
        }
        let id = if url == URLS[1] { 2 } else { 1 };
        let start = if url == TUNNEL { self.tunnel } else { 2 };
        let metrics = format!(
            "etcd_server_id{{server_id=\"{id}\"}} 1\nprocess_start_time_seconds {start}\n{COMMIT_INDEX} {start}\n"
        );
        Box::pin(std::future::ready(Some(Reply::new(metrics))))
    }
}

/// Whether the URL of member 2, which no endpoint reaches, may receive credentials.
async fn verdict(tunnel: u32, is_first_url_down: bool) -> Result<(), String> {
    let servers = Servers {
        tunnel,
        is_first_url_down,
    };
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
    roster.add_endpoint(TUNNEL.to_owned(), Ok(list));
    survey.compare_routes(&mut roster).await;
    let admission = survey.admit(URLS[1], &roster).await;
    admission.verdict.map_err(|why| why.text)
}

#[tokio::test]
async fn a_twin_at_one_url_excludes_the_urls_of_the_other_members() {
    assert_eq!(verdict(2, false).await, Ok(()));
    assert_eq!(verdict(1, false).await, Err(BESIDE_TWIN.to_owned()));
}

#[tokio::test]
async fn commit_indexes_decide_if_the_endpoints_own_url_is_down() {
    assert_eq!(verdict(2, true).await, Ok(()));
    let (behind, ahead) = join(verdict(1, true), verdict(3, true)).await;
    assert_eq!(behind, Err(OUT_OF_STEP.to_owned()));
    assert_eq!(ahead, Err(OUT_OF_STEP.to_owned()));
}
