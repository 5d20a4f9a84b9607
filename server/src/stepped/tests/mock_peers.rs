//! A member whose tasks run in paused time against scripted peers.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use varve_proto::etcdserverpb::PutRequest;
use varve_raftnode::membership::Member as Peer;
use varve_vfs::SimFs;

use crate::member::core::Core;
use crate::stepped::Member;
use crate::stepped::network::Content;

/// A delay, a status and a body, or `None` if the peer never responds.
type Scripted = Option<(Duration, StatusCode, String)>;

impl Member {
    /// Its peers are at the URLs `2` and `3`. Its database is large enough to add two seconds to a scan's timeout.
    pub(crate) fn with_mock_peers() -> (Self, Arc<Core>) {
        let mut settings = super::settings();
        settings.numbers.segment_bytes = 1 << 20;
        let mut member = super::open(&SimFs::new(), &settings);
        for key in 0..17_u8 {
            let request = PutRequest {
                key: vec![key].into(),
                value: vec![key; 512 << 10].into(),
                ..PutRequest::default()
            };
            super::propose(&mut member, &request);
        }
        member.commit();
        assert!(member.store().backend().sizes().total_bytes >= 8 << 20);
        let core = Arc::clone(member.core());
        for id in [2, 3] {
            core.cluster().write().restore_member(Peer {
                id,
                peer_urls: vec![id.to_string()],
                ..Peer::default()
            });
        }
        (member, core)
    }

    /// Completes `task` on a runtime with one worker thread for blocking work.
    ///
    /// Also returns the requests to `/members/hashkv` (`>URL`) and their responses (`<URL`) in order.
    pub(crate) fn run_against<T>(
        &self,
        peers: impl Fn(&str, &Request<Bytes>) -> Scripted,
        task: impl Future<Output = T>,
    ) -> (T, Vec<String>) {
        let events = Arc::new(Mutex::new(Vec::new()));
        let serve = async {
            let mut unanswered = Vec::new();
            loop {
                for message in self.outbox.take() {
                    let Content::Request(request) = &message.content else {
                        continue;
                    };
                    let is_scan = request.uri().path() == "/members/hashkv";
                    let event = |sign: char| is_scan.then(|| format!("{sign}{}", message.url));
                    events.lock().extend(event('>'));
                    let Some((delay, status, body)) = peers(&message.url, request) else {
                        unanswered.push(message);
                        continue;
                    };
                    let (events, responded) = (Arc::clone(&events), event('<'));
                    tokio::spawn(async move {
                        tokio::time::sleep(delay).await;
                        events.lock().extend(responded);
                        let response = Response::builder().status(status).body(body.into());
                        drop(message.requester.send(Some(response.unwrap())));
                    });
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .max_blocking_threads(1)
            .build()
            .unwrap();
        let output = runtime.block_on(async {
            tokio::select! {
                biased;
                output = task => output,
                output = serve => output,
            }
        });
        (output, std::mem::take(&mut *events.lock()))
    }
}
