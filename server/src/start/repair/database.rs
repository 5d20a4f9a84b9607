//! Rebuilds the database of a member whose WAL is intact: from a Varve peer, from the WAL, or from the archive.
use std::error::Error;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use http::StatusCode;
use varve_archive::{Archive, Chain, Repository, Target};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::{Bootstrapped, PeerError};
use varve_snap::Snapshotter;
use varve_state::database::{Database, check_received};
use varve_state::{Rebuild, StartError};
use varve_vfs::durable;

use super::image::Image;
use super::journal::Journal;
use super::scan::LogScan;
use super::{Network, RETRY, Repair};
use crate::observe::metrics::Action;
use crate::peers::client::PeerClient;
use crate::peers::routes::{self, MemberRequest};
use crate::start::bootstrap::wal_options;
use crate::start::lease_min_ttl_seconds;

/// How long to wait for a peer that is down or behind, if there is no other source.
const PEER_WAIT: Duration = Duration::from_secs(30);
/// How long a download may stall. The peer verifies its whole database before it sends the last bytes.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(1);

type Failure = Box<dyn Error + Send + Sync>;

/// The state that the WAL's entries are applied to.
enum Base<'a> {
    Empty,
    Peer(&'a Image),
    Archive(&'a mut Chain),
}

/// Why a peer's database cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unusable {
    #[error("is behind this member's WAL")]
    Behind,
    #[error("still lists the removed member {0:x}")]
    ListsRemoved(u64),
}

/// Decides whether to use a peer's database. With `accepts_older`, it may precede the WAL's newest snapshot record,
/// provided that the WAL still has its last entry and all entries from there to that record.
pub(crate) fn check_peer(
    snapshot: &Snapshot,
    boot: &Bootstrapped,
    scan: &LogScan,
    accepts_older: bool,
) -> Result<(), Unusable> {
    let metadata = &snapshot.metadata;
    let can_replay = accepts_older
        && scan.contains(metadata.index, metadata.term)
        && scan.covers(metadata.index, boot.snapshot_index);
    if metadata.index < boot.snapshot_index.max(1) && !can_replay {
        return Err(Unusable::Behind);
    }
    // After --force-new-cluster, former members have the same cluster ID but another history.
    let members = &metadata.conf_state;
    let mut ids = members.voters.iter().chain(&members.learners);
    match ids.find(|id| scan.was_removed(**id, boot.commit_index())) {
        Some(id) => Err(Unusable::ListsRemoved(*id)),
        None => Ok(()),
    }
}

impl Repair<'_> {
    /// Opens and locks the WAL at its newest snapshot record, whether or not the `.snap` file exists.
    pub(crate) fn open_log(&self) -> Result<Bootstrapped, StartError> {
        Ok(varve_raftnode::open_with_durable_state(
            &self.fs,
            &self.dir.wal,
            &self.dir.snap,
            wal_options(self.config),
            |_| true,
        )?)
    }

    pub(super) fn rebuild_database(
        &self,
        database: &Database,
        scan: &LogScan,
        journal: &mut Journal,
        network: &Network<'_, '_>,
    ) -> Result<(), StartError> {
        let boot = self.open_log()?;
        let began = Instant::now();
        let mut local_failure = None;
        let (image, action) = loop {
            // An older database is the last resort, because it needs both a download and a replay.
            let accepts_older = local_failure.is_some();
            let fetch = self.fetch(&boot, scan, journal, &network.client, accepts_older);
            let (peer_failure, may_retry) = match network.block_on(false, fetch) {
                Ok(image) => break (self.catch_up(image, &boot, scan)?, Action::RepairFromPeer),
                Err(failure) => failure,
            };
            let local = match local_failure
                .take()
                .map_or_else(|| self.rebuild_locally(&boot, scan), Err)
            {
                Ok(rebuilt) => break rebuilt,
                Err(failure) => local_failure.insert(failure),
            };
            if !may_retry || accepts_older && began.elapsed() > PEER_WAIT {
                self.remove_scratch()?;
                return Err(StartError::Other(format!(
                    "no source for the database. Peers: {peer_failure}. {local}"
                )));
            }
            network.block_on(false, async { tokio::time::sleep(RETRY).await });
        };
        journal.completed = Some(action);
        journal.installing = Some(image.clone());
        self.save(journal)?;
        self.install(database, boot, &image)?;
        tracing::warn!(action = action.label(), took = ?began.elapsed(), "rebuilt the database");
        Ok(())
    }

    /// Applies the WAL to a peer's database that is older than the WAL's newest snapshot record.
    pub(crate) fn catch_up(
        &self,
        image: Image,
        boot: &Bootstrapped,
        scan: &LogScan,
    ) -> Result<Image, StartError> {
        if image.index >= boot.snapshot_index {
            return Ok(image);
        }
        self.replay(boot, scan, Base::Peer(&image))
            .map_err(|error| {
                StartError::Other(format!(
                    "failed to apply the WAL to a peer's database: {error}"
                ))
            })
    }

    /// Tries each peer once. The error includes whether another round could succeed.
    async fn fetch(
        &self,
        boot: &Bootstrapped,
        scan: &LogScan,
        journal: &Journal,
        client: &PeerClient,
        accepts_older: bool,
    ) -> Result<Image, (String, bool)> {
        let (mut failures, mut may_retry) = (Vec::new(), false);
        for url in self.peer_urls(journal) {
            match self.download(&url, boot, scan, client, accepts_older).await {
                Ok(image) => return Ok(image),
                Err(error) if error.is::<Unusable>() => {
                    may_retry |= matches!(error.downcast_ref(), Some(Unusable::Behind));
                    failures.push(format!("{url} {error}"));
                }
                Err(error) => match error.downcast_ref() {
                    Some(PeerError::Status {
                        status: StatusCode::NOT_FOUND,
                        ..
                    }) => failures.push(format!("{url} is not a Varve member")),
                    other => {
                        may_retry |= other.is_some_and(|error| !matches!(error, PeerError::Status { status, .. } if status.is_client_error()));
                        failures.push(error.to_string());
                    }
                },
            }
        }
        Err((
            if failures.is_empty() {
                "there are none".to_owned()
            } else {
                failures.join("; ")
            },
            may_retry,
        ))
    }

    async fn download(
        &self,
        url: &str,
        boot: &Bootstrapped,
        scan: &LogScan,
        client: &PeerClient,
        accepts_older: bool,
    ) -> Result<Image, Failure> {
        // A frozen peer would otherwise hold up the repair for the whole download timeout.
        client
            .get(url, "/version", self.config.election_timeout * 2)
            .await
            .map_err(|error| match error {
                crate::peers::client::PeerError::NoAnswer(error) => Failure::from(error),
                other => other.into(),
            })?;
        let request = routes::request(
            routes::SNAPSHOT,
            boot.cluster_id,
            &MemberRequest { id: boot.node_id },
        );
        let mut download = client
            .transport()
            .download(url, request, DOWNLOAD_TIMEOUT)
            .await?;
        let length = |name| {
            download
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok()?.parse::<u64>().ok())
                .ok_or_else(|| format!("{url}: the response has no {name} header"))
        };
        let (snapshot_bytes, database_bytes) = (
            usize::try_from(length(routes::SNAPSHOT_BYTES)?)?,
            length(routes::DATABASE_BYTES)?,
        );
        let truncated = || format!("{url}: the response is truncated");

        let mut head = BytesMut::new();
        while head.len() < snapshot_bytes {
            head.extend_from_slice(&download.chunk().await?.ok_or_else(truncated)?);
        }
        let snapshot = Snapshot::decode(head.split_to(snapshot_bytes))?;
        check_peer(&snapshot, boot, scan, accepts_older)?;
        let mut file = Snapshotter::new(self.fs.clone(), &self.dir.snap)
            .receive_db(snapshot.metadata.index)?;
        file.write(&head)?;
        while let Some(chunk) = download.chunk().await? {
            file.write(&chunk)?;
        }
        if file.len_bytes() != database_bytes {
            return Err(truncated().into());
        }
        check_received(&self.fs, file.temporary())?;
        file.commit()?;
        Ok(Image::received(snapshot))
    }

    pub(crate) fn rebuild_locally(
        &self,
        boot: &Bootstrapped,
        scan: &LogScan,
    ) -> Result<(Image, Action), String> {
        let from_wal = if scan.is_restored {
            Err("the cluster was restored from a snapshot, whose keys are not in the WAL".into())
        } else {
            self.replay(boot, scan, Base::Empty)
        };
        let wal_failure = match from_wal {
            Ok(image) => return Ok((image, Action::RepairFromWal)),
            Err(failure) => failure,
        };
        match self
            .plan_archive(boot)
            .and_then(|mut chain| self.replay(boot, scan, Base::Archive(&mut chain)))
        {
            Ok(image) => Ok((image, Action::RepairFromArchive)),
            Err(failure) => Err(format!("WAL: {wal_failure}. Archive: {failure}")),
        }
    }

    fn replay(
        &self,
        boot: &Bootstrapped,
        scan: &LogScan,
        base: Base<'_>,
    ) -> Result<Image, Failure> {
        let scratch = self.scratch();
        self.remove_scratch()?;
        durable::create_dir_all(&*self.fs, &scratch, 0o700)?;
        let chain = match base {
            Base::Empty => None,
            Base::Peer(image) => {
                self.fs
                    .rename(&self.image_path(image), &self.scratch_database())?;
                None
            }
            Base::Archive(chain) => Some(chain),
        };
        let rebuild = Rebuild {
            fs: &self.fs,
            dir: &scratch,
            entries: &scan.entries[..scan
                .entries
                .partition_point(|entry| entry.index <= boot.commit_index())],
            index: boot.snapshot_index,
            max_learners: self.config.max_learners,
            lease_min_ttl_seconds: lease_min_ttl_seconds(self.config),
        };
        rebuild.run(chain)?;
        self.fs.sync_dir(&scratch)?;
        Ok(Image::rebuilt(boot.snapshot_index))
    }

    /// The newest point of this member's own history that its WAL knows to be committed.
    fn plan_archive(&self, boot: &Bootstrapped) -> Result<Chain, Failure> {
        let url = &self
            .config
            .archive
            .as_ref()
            .ok_or("--archive is not set")?
            .url;
        let archive =
            Archive::read(Repository::for_reading(url)?.with_keys(self.config.archive_keys()?))?;
        let mut histories = archive.histories();
        let cluster_id = format!("{:x}", boot.cluster_id);
        histories.retain(|history| {
            history.superseded_by.is_none() && history.cluster_id.as_ref() == Some(&cluster_id)
        });
        let [history] = &histories[..] else {
            return Err(format!(
                "expected one current history of cluster {cluster_id}, found {}",
                histories.len()
            )
            .into());
        };
        Ok(archive.plan(
            Target::Index(history.latest.index.min(boot.commit_index())),
            Some(&history.name),
        )?)
    }
}
