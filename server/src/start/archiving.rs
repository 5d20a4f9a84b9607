//! Starts the archiver of a member that runs with `--archive`.
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use varve_archive::{
    ArchiveError, ArchiveThreads, Archiver, Local, Policy, Redactor, Repository, Writer,
};
use varve_machine::StartError;
use varve_machine::auth::credentials;

pub(crate) use self::disk::MemberDisks;
use crate::config::Config;
use crate::duties::archive::ArchiveTap;
use crate::member::core::Core;

mod disk;

const FIRST_BASE_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The archive's settings, checked before the data directory is touched.
pub(super) struct Archiving {
    repository: Repository,
    policy: Policy,
}

impl Archiving {
    pub(super) fn prepare(config: &Config) -> Result<Option<Self>, StartError> {
        let Some(archive) = &config.archive else {
            return Ok(None);
        };
        let keys = config.archive_keys().map_err(failed)?;
        Ok(Some(Self {
            repository: Repository::for_writing(&archive.url)
                .map_err(failed)?
                .with_keys(keys),
            policy: Policy::new(archive.lag, archive.keep, archive.max_bytes),
        }))
    }

    pub(super) fn start(self, core: &Core, tap: ArchiveTap) -> Result<ArchiveThreads, StartError> {
        let archiver = archiver(
            core,
            (self.repository, self.policy),
            tap,
            [nonce()?, nonce()?],
        );
        ArchiveThreads::start(archiver).map_err(failed)
    }
}

pub(crate) fn archiver(
    core: &Core,
    (repository, policy): (Repository, Policy),
    tap: ArchiveTap,
    nonces: [u64; 2],
) -> Archiver {
    let (config, (fs, dir)) = (core.config(), core.files());
    let writer = Writer::new(
        core.header().cluster_id,
        core.member_id(),
        &config.name,
        &config.initial_cluster_token,
    );
    let mut local = Local::new(writer, fs.clone(), dir.member(), dir.wal, nonces[0]).with_redactor(
        Credentials {
            bcrypt_cost: config.auth.bcrypt_cost,
        },
    );
    let url = config.archive.as_ref().map(|archive| &archive.url);
    if let Some(path) = url.and_then(|url| url.strip_prefix("file://")) {
        local = local.with_disk(MemberDisks::of_member(core, path.as_ref()));
    }
    let source = tap.source(core, nonces[1]);
    let archiver = Archiver::new(repository, policy, local, tap.recorder, source);
    core.metrics()
        .observe_archive(Arc::clone(archiver.health()));
    archiver
}

/// Keeps passwords and tokens out of the archive.
#[derive(Debug)]
struct Credentials {
    bcrypt_cost: u32,
}

impl Redactor for Credentials {
    fn redact(&self, request: &[u8]) -> io::Result<Option<Vec<u8>>> {
        credentials::remove(request, self.bcrypt_cost)
            .map_err(|error| io::Error::other(error.to_string()))
    }
}

/// A random number that differs even between machines that boot from one image with the same clock.
pub(crate) fn nonce() -> Result<u64, StartError> {
    let mut bytes = [0; 8];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| StartError::Other("failed to generate a random number".to_owned()))?;
    Ok(u64::from_le_bytes(bytes))
}

fn failed(error: ArchiveError) -> StartError {
    StartError::Other(error.to_string())
}

/// Delays clients briefly, so that the first writes after a creation or a restore are recovery points too.
pub(super) async fn wait_for_first_base(archiver: &ArchiveThreads) {
    let began = Instant::now();
    while archiver.awaits_first_base() && began.elapsed() < FIRST_BASE_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
