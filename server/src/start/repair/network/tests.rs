use std::cell::RefCell;
use std::io::ErrorKind;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, Request};
use tokio::runtime::{Builder, Runtime};
use varve_raftnode::membership::to_json;
use varve_raftnode::transport::PeerError;
use varve_vfs::SimFs;

use super::*;
use crate::config::{Config, Environment, Parsed};
use crate::peers::client::{Download, PeerTransport};
use crate::start::Storage;

const DATABASE: &[u8] = b"not a database";

/// Responds after a scan of this duration.
#[derive(Debug)]
struct Donor(Duration);

impl Donor {
    fn scan(&self, url: &str, timeout: Duration) -> Result<(), PeerError> {
        let (url, source) = (url.to_owned(), ErrorKind::TimedOut.into());
        if timeout < self.0 {
            return Err(PeerError::Dial { url, source });
        }
        Ok(())
    }
}

impl PeerTransport for Donor {
    fn request<'a>(
        &'a self,
        url: &'a str,
        _: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<http::Response<Bytes>, PeerError>> {
        Box::pin(async move {
            self.scan(url, timeout)?;
            Ok(http::Response::new(to_json(&Standing::Confirmed).into()))
        })
    }

    fn download<'a>(
        &'a self,
        url: &'a str,
        _: Request<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Download, PeerError>> {
        Box::pin(async move {
            self.scan(url, timeout)?;
            let mut headers = HeaderMap::new();
            headers.insert(routes::SNAPSHOT_BYTES, 0_usize.into());
            headers.insert(routes::DATABASE_BYTES, DATABASE.len().into());
            Ok((headers, stream::iter([Ok(DATABASE.into())]).boxed()))
        })
    }
}

fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.max_blocking_threads(1).build().unwrap()
}

fn network(quota: Option<i64>, donor: Donor, wait: Wait<'_>) -> (HttpNetwork<'_>, Reached) {
    let Parsed::Run(run) = Config::parse(&[], &Environment::default()).unwrap() else {
        panic!("the default flags start a member");
    };
    let config = Config {
        data_dir: "/data".into(),
        quota_backend_bytes: quota,
        ..run.config
    };
    let storage = Storage {
        fs: SimFs::new().shared(),
        custom_engine: None,
    };
    let repair = Repair::new(&config, &storage);
    repair.fs.create_dir_all(&repair.dir.snap, 0o700).unwrap();
    let peer = Reached {
        url: "donor".to_owned(),
        cluster_id: 1,
        members: vec![Member::default(); 3],
        listed: None,
        history: None,
    };
    let client = PeerClient::new(donor);
    (HttpNetwork::with_wait(&repair, client, wait), peer)
}

fn assert_checked(download: Result<Snapshot, Failure>) {
    let error = download.unwrap_err().to_string();
    assert!(error.contains("received database is corrupt"), "{error}");
}

#[test]
fn a_repair_waits_for_a_donor_that_reads_a_large_database() {
    let runtime = runtime();
    for quota in [Some(100 << 30), None] {
        let wait: Wait<'_> = Box::new(|_, future| runtime.block_on(future));
        let (network, peer) = network(quota, Donor(Duration::from_hours(1)), wait);
        assert_eq!(network.confirm(&peer, 1), Ok(Standing::Confirmed));
        assert_checked(network.download(&peer, 1));
    }
}

#[test]
fn peers_get_responses_while_a_received_database_is_checked() {
    let runtime = runtime();
    // The check queues behind this.
    let (release, released) = std::sync::mpsc::channel::<()>();
    drop(runtime.spawn_blocking(move || released.recv()));
    let release = RefCell::new(Some(release));
    let wait: Wait<'_> = Box::new(|_, future| {
        let respond = async {
            release.take();
            std::future::pending::<()>().await;
        };
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = future => {}
                () = respond => {}
            }
        });
    });
    let (network, peer) = network(None, Donor(Duration::ZERO), wait);
    assert_checked(network.download(&peer, 1));
    assert!(release.borrow().is_none());
}
