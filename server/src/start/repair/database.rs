//! Rebuilds the database of a member whose WAL is intact: from a Varve peer, from the WAL, or from the archive.
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use http::StatusCode;
use varve_archive::{Archive, Chain, Repository, Target};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::{Bootstrapped, PeerError};
use varve_snap::Snapshotter;
use varve_state::data_dir::unusable;
use varve_state::database::{Database, check_received};
use varve_state::{Rebuild, StartError};

use super::journal::Journal;
use super::scan::LogScan;
use super::{Network, RETRY, Repair};
use crate::observe::metrics::Action;
use crate::peers::client::PeerClient;
use crate::peers::routes::{self, MemberRequest};
use crate::start::bootstrap::wal_options;
use crate::start::lease_min_ttl_seconds;

/// How long to wait for a peer that is down, if there is no other source.
const PEER_WAIT: Duration = Duration::from_secs(30);
/// How long a download may stall. The peer verifies its whole database before it sends the last bytes.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(1);
const SCRATCH: &str = "tmp.repair";

type Failure = Box<dyn Error + Send + Sync>;

/// A complete database in bbolt's format.
pub(crate) struct Image {
    pub(crate) path: PathBuf,
    /// The Raft snapshot that came with it from a peer.
    pub(crate) snapshot: Option<Snapshot>,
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
            let (peer_failure, may_retry) =
                match network.block_on(false, self.fetch(&boot, scan, journal, &network.client)) {
                    Ok(image) => break (image, Action::RepairFromPeer),
                    Err(failure) => failure,
                };
            let local = match local_failure
                .take()
                .map_or_else(|| self.rebuild_locally(&boot, scan), Err)
            {
                Ok(rebuilt) => break rebuilt,
                Err(failure) => local_failure.insert(failure),
            };
            if !may_retry || began.elapsed() > PEER_WAIT {
                self.remove_scratch()?;
                return Err(StartError::Other(format!(
                    "no source for the database. Peers: {peer_failure}. {local}"
                )));
            }
            network.block_on(false, async { tokio::time::sleep(RETRY).await });
        };
        self.save(journal)?;
        self.install(database, boot, &image)?;
        journal.completed = Some(action);
        tracing::warn!(action = action.label(), took = ?began.elapsed(), "rebuilt the database");
        Ok(())
    }

    /// Replaces the database. The WAL must cover the image's index before the image becomes the database.
    pub(crate) fn install(
        &self,
        database: &Database,
        boot: Bootstrapped,
        image: &Image,
    ) -> Result<(), StartError> {
        if let Some(snapshot) = image
            .snapshot
            .as_ref()
            .filter(|snapshot| snapshot.metadata.index > boot.snapshot_index)
        {
            boot.install_snapshot(snapshot)?;
        }
        self.quarantine(&database.files())?;
        database.receive(&image.path)?;
        self.remove_scratch()
    }

    fn remove_scratch(&self) -> Result<(), StartError> {
        let scratch = self.dir.snap.join(SCRATCH);
        match self.fs.remove_dir_all(&scratch) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(unusable(&scratch)(error))
            }
            _ => Ok(()),
        }
    }

    /// Tries each peer once. The error includes whether another round could succeed.
    async fn fetch(
        &self,
        boot: &Bootstrapped,
        scan: &LogScan,
        journal: &Journal,
        client: &PeerClient,
    ) -> Result<Image, (String, bool)> {
        let (mut failures, mut may_retry) = (Vec::new(), false);
        for url in self.peer_urls(journal) {
            match self.download(&url, boot, scan, client).await {
                Ok(image) => return Ok(image),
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
        if snapshot.metadata.index < boot.snapshot_index.max(1) {
            return Err(format!("{url} is behind this member's WAL").into());
        }
        // After --force-new-cluster, former members have the same cluster ID but another history.
        let members = &snapshot.metadata.conf_state;
        if let Some(id) = members
            .voters
            .iter()
            .chain(&members.learners)
            .find(|id| scan.was_removed(**id, boot.commit_index()))
        {
            return Err(format!("{url} still lists the removed member {id:x}").into());
        }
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
        Ok(Image {
            path: file.commit()?,
            snapshot: Some(snapshot),
        })
    }

    fn rebuild_locally(
        &self,
        boot: &Bootstrapped,
        scan: &LogScan,
    ) -> Result<(Image, Action), String> {
        let from_wal = if scan.is_restored {
            Err("the cluster was restored from a snapshot, whose keys are not in the WAL".into())
        } else {
            self.replay(boot, scan, None)
        };
        let wal_failure = match from_wal {
            Ok(image) => return Ok((image, Action::RepairFromWal)),
            Err(failure) => failure,
        };
        match self
            .plan_archive(boot)
            .and_then(|mut chain| self.replay(boot, scan, Some(&mut chain)))
        {
            Ok(image) => Ok((image, Action::RepairFromArchive)),
            Err(failure) => Err(format!("WAL: {wal_failure}. Archive: {failure}")),
        }
    }

    fn replay(
        &self,
        boot: &Bootstrapped,
        scan: &LogScan,
        chain: Option<&mut Chain>,
    ) -> Result<Image, Failure> {
        let scratch: &Path = &self.dir.snap.join(SCRATCH);
        self.remove_scratch()?;
        self.fs.create_dir_all(scratch, 0o700)?;
        let rebuild = Rebuild {
            fs: &self.fs,
            dir: scratch,
            entries: &scan.entries[..scan
                .entries
                .partition_point(|entry| entry.index <= boot.commit_index())],
            index: boot.snapshot_index,
            max_learners: self.config.max_learners,
            lease_min_ttl_seconds: lease_min_ttl_seconds(self.config),
        };
        Ok(Image {
            path: rebuild.run(chain)?,
            snapshot: None,
        })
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
