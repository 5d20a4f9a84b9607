//! Which members there are, and which of them answered last.
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// While nobody is known, members are asked this often if the interval is long.
const IMPATIENT: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(30);

/// The file that survives a restart.
#[derive(Debug, Default, Deserialize, Serialize)]
struct ClusterFile {
    #[serde(rename = "PeerURLs")]
    peer_urls: Vec<String>,
}

/// Reads a cluster's membership.
pub trait MemberSource: Send + Sync + 'static {
    /// Returns the URLs reported by the first of `peer_urls` to respond.
    fn fetch(&self, peer_urls: &[String]) -> impl Future<Output = Option<ClusterUrls>> + Send;
}

/// The URLs of all members of a cluster.
#[derive(Debug)]
pub struct ClusterUrls {
    peers: Vec<String>,
    clients: Vec<String>,
}

impl ClusterUrls {
    /// Takes the peer and client URLs in any order.
    pub fn new(mut peers: Vec<String>, mut clients: Vec<String>) -> Self {
        peers.sort();
        clients.sort();
        Self { peers, clients }
    }
}

/// The last known members, and which of them are available.
#[derive(Debug)]
pub struct Members<S> {
    source: S,
    path: PathBuf,
    peer_urls: Mutex<Vec<String>>,
    endpoints: Mutex<Vec<Member>>,
    failure_wait: Duration,
    refresh_interval: Duration,
}

/// A client URL, and until when it is left out.
#[derive(Clone, Debug)]
struct Member {
    url: String,
    back: Option<Instant>,
}

impl<S: MemberSource> Members<S> {
    /// Loads the peer URLs that a previous run saved in `dir`. A member that fails is skipped for `failure_wait`, or
    /// until the next refresh.
    pub fn open(
        dir: &Path,
        source: S,
        failure_wait: Duration,
        refresh_interval: Duration,
    ) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let path = dir.join("cluster");
        let peer_urls = match fs::read(&path) {
            Ok(text) => {
                let file: ClusterFile = serde_json::from_slice(&text).map_err(io::Error::other)?;
                tracing::info!(
                    peer_urls = file.peer_urls.join(","),
                    "proxy using peer URLs from cluster file"
                );
                file.peer_urls
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error),
        };
        Ok(Self {
            source,
            path,
            peer_urls: Mutex::new(peer_urls),
            endpoints: Mutex::default(),
            failure_wait,
            refresh_interval,
        })
    }

    /// Whether any peer URL is known.
    pub fn has_peer_urls(&self) -> bool {
        !self.peer_urls.lock().is_empty()
    }

    /// Sets the peer URLs that the next refresh queries.
    pub fn set_peer_urls(&self, urls: Vec<String>) {
        *self.peer_urls.lock() = urls;
    }

    /// Asks the members who they are, again and again.
    pub async fn follow(&self) {
        loop {
            let nobody = self.available().is_empty();
            let is_impatient = nobody && self.refresh_interval >= LONG;
            let pause = if is_impatient {
                IMPATIENT
            } else {
                self.refresh_interval
            };
            tokio::time::sleep(pause.max(Duration::from_millis(1))).await;
            self.refresh().await;
        }
    }

    /// Reads the membership once, and makes every member available again. Changes nothing if none responds.
    pub async fn refresh(&self) {
        let urls = self.peer_urls.lock().clone();
        let Some(ClusterUrls { peers, mut clients }) = self.source.fetch(&urls).await else {
            return;
        };
        if let Err(error) = self.remember(&peers) {
            tracing::warn!(path = %self.path.display(), %error, "proxy failed to write cluster file");
        }
        *self.peer_urls.lock() = peers;
        // This spreads proxies over the members.
        fastrand::shuffle(&mut clients);
        let members = clients.into_iter().map(|url| Member { url, back: None });
        *self.endpoints.lock() = members.collect();
    }

    fn remember(&self, peer_urls: &[String]) -> io::Result<()> {
        let file = ClusterFile {
            peer_urls: peer_urls.to_vec(),
        };
        let unfinished = self.path.with_extension("bak");
        fs::write(&unfinished, serde_json::to_vec(&file)?)?;
        fs::File::open(&unfinished)?.sync_all()?;
        fs::rename(&unfinished, &self.path)
    }

    /// The members that are not left out. As in etcd, the order changes only with a refresh, so that a read goes to the
    /// member that applied the previous write.
    pub(super) fn available(&self) -> Vec<String> {
        let now = Instant::now();
        let members = self.endpoints.lock();
        let available = members
            .iter()
            .filter(|member| member.back.is_none_or(|back| back <= now));
        available.map(|member| member.url.clone()).collect()
    }

    /// The available members that may be sent a password. If the client or the proxy uses TLS and the cluster offers it,
    /// that excludes plaintext URLs.
    pub(super) fn available_for_passwords(&self, is_client_secure: bool) -> Vec<String> {
        let is_tls = |url: &String| url.starts_with("https:") || url.starts_with("unixs:");
        let uses_tls = is_client_secure || self.peer_urls.lock().iter().any(is_tls);
        let offers_tls = self.endpoints.lock().iter().any(|it| is_tls(&it.url));
        let mut urls = self.available();
        if uses_tls && offers_tls {
            urls.retain(is_tls);
        }
        urls
    }

    /// Leaves a member out for a while.
    pub(super) fn failed(&self, url: &str) {
        tracing::warn!(url, wait = ?self.failure_wait, "marked endpoint unavailable");
        for member in self
            .endpoints
            .lock()
            .iter_mut()
            .filter(|member| member.url == url)
        {
            member.back = Some(Instant::now() + self.failure_wait);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "http://member:2379";

    struct OneMember;

    impl MemberSource for OneMember {
        fn fetch(&self, _: &[String]) -> impl Future<Output = Option<ClusterUrls>> + Send {
            std::future::ready(Some(ClusterUrls::new(Vec::new(), vec![URL.to_owned()])))
        }
    }

    #[tokio::test]
    async fn a_refresh_makes_a_failed_member_available_again() {
        let members = Members {
            source: OneMember,
            // A refresh works without its cluster file.
            path: "/dev/null/cluster".into(),
            peer_urls: Mutex::default(),
            endpoints: Mutex::default(),
            failure_wait: Duration::from_hours(1),
            refresh_interval: LONG,
        };
        members.refresh().await;
        members.failed(URL);
        assert!(members.available().is_empty());
        members.refresh().await;
        assert_eq!(members.available(), [URL]);
    }
}
