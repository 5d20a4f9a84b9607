//! The old states of an undo, and how they are taken from a restored database.
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use prost::Message as _;
use varve_client::Client;
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::undo::{self, Options, Selection, Source, Undo};
use varve_mvcc::store::{RangeOptions, Store};

use super::lineage::{self, Lineage};
use crate::ctl::context::checked;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{tell, text};

const PAGE_KEYS: i64 = 64;

/// An old state. Each call reads it from the start, and ends the previous read.
pub(super) type State = Box<dyn Fn() -> io::Result<Source> + Send + Sync>;

/// The state at a revision in the server's history.
pub(super) fn at_revision(revision: i64) -> State {
    Box::new(move || Ok(Source::revision(revision)))
}

/// The states to compare with the current one.
pub(super) struct Sources {
    pub(super) keys: Selection,
    pub(super) old: State,
    pub(super) until: Option<State>,
    /// The revision of `old`. A file of JSON records has none.
    pub(super) revision: Option<i64>,
    /// The history that was used, with `--archive`.
    pub(super) timeline: Option<String>,
    pub(super) is_foreign: bool,
    /// See [`Lines`](super::lines::Lines).
    pub(super) skipped: Vec<String>,
    pub(super) has_deletions: bool,
}

impl Sources {
    pub(super) fn new(keys: Selection, old: State, revision: Option<i64>) -> Self {
        Self {
            keys,
            old,
            until: None,
            revision,
            timeline: None,
            is_foreign: false,
            skipped: Vec::new(),
            has_deletions: false,
        }
    }

    /// Starts a pass over the keys.
    pub(super) async fn start(
        &self,
        client: &Client,
        options: Options,
    ) -> Result<Undo, undo::Error> {
        let open = |state: &State| state().map_err(|error| undo::Error::Source(error.to_string()));
        let (keys, old) = (self.keys.clone(), open(&self.old)?);
        match self.until.as_ref().map(open).transpose()? {
            Some(until) => Undo::start_until(client, keys, old, until, options).await,
            None => Undo::start(client, keys, old, options).await,
        }
    }

    /// Runs `read` on another thread, so that a signal can end the undo. `name` is what it reads.
    pub(super) async fn read(
        name: &str,
        read: impl FnOnce() -> Result<Self> + Send + 'static,
    ) -> Result<Self, Failure> {
        let outcome = tokio::task::spawn_blocking(read).await;
        let outcome = outcome.unwrap_or_else(|panic| Err(panic.into()));
        outcome
            .map_err(|error| Failure::new(Exit::Error, format!("failed to read {name}: {error:#}")))
    }
}

/// Takes the selected keys from a database, after checking that it is from the cluster's past.
pub(super) struct Extractor {
    client: Client,
    pub(super) keys: Selection,
    pub(super) cluster_id: u64,
    pub(super) live_revision: i64,
    pub(super) allow_other_cluster: bool,
    /// Whether the source is known to have another history than the cluster.
    pub(super) is_foreign: bool,
}

impl Extractor {
    /// Checks the connection and the read permission, before a long download or replay.
    pub(super) async fn new(
        client: &Client,
        keys: Selection,
        allow_other_cluster: bool,
    ) -> Result<Self, Failure> {
        let probe = RangeRequest {
            count_only: true,
            ..keys.range()
        };
        let header = checked(client, client.range(probe).await)?.header;
        Ok(Self {
            client: client.clone(),
            keys,
            cluster_id: header.unwrap_or_default().cluster_id,
            live_revision: header.unwrap_or_default().revision,
            allow_other_cluster,
            is_foreign: false,
        })
    }

    /// It blocks, and closes the store.
    pub(super) fn extract(
        &mut self,
        store: &Store,
        revision: i64,
        temp_dir: &Path,
    ) -> Result<State> {
        if !self.is_foreign {
            self.check_lineage(store, revision)?;
        }
        let file = export(store, revision, temp_dir, &self.keys)
            .context("failed to copy the restored keys")?;
        store.close()?;
        let file = Arc::new(file);
        Ok(Box::new(move || {
            let mut file = BufReader::new(Arc::clone(&file));
            file.rewind()?;
            let pairs = std::iter::from_fn(move || read_pair(&mut file).transpose());
            Ok(Source::pairs(pairs))
        }))
    }

    fn check_lineage(&mut self, store: &Store, revision: i64) -> Result<()> {
        let check = lineage::check(&self.client, self.keys.range(), store, revision);
        match tokio::runtime::Handle::current().block_on(check)? {
            Lineage::Matches => {}
            Lineage::Unknown => warn(&format!(
                "no sampled key has a readable value from revision {revision} left, so none links the cluster to the backup"
            )),
            Lineage::Differs(_) if self.allow_other_cluster => self.is_foreign = true,
            Lineage::Differs(how) => bail!(
                "it has another history: {how}; check the source and --endpoints, \
                 or add --allow-other-cluster if the cluster is new or was restored since"
            ),
        }
        Ok(())
    }
}

/// Writes the selected key-value pairs in key order, each after its length, to an unlinked file.
fn export(store: &Store, revision: i64, dir: &Path, keys: &Selection) -> Result<File> {
    let mut file = BufWriter::new(tempfile::tempfile_in(dir)?);
    let range = keys.range();
    let mut options = RangeOptions {
        key: range.key,
        end: range.range_end,
        limit: PAGE_KEYS,
        revision,
        skip_count: true,
        ..RangeOptions::default()
    };
    loop {
        let page = store.read().range(&options)?;
        for pair in &page.kvs {
            file.write_all(&u32::try_from(pair.len())?.to_le_bytes())?;
            file.write_all(pair)?;
        }
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            break;
        };
        let last = KeyValue::decode(last.clone())?;
        options.key = [&last.key, &b"\0"[..]].concat().into();
    }
    Ok(file.into_inner()?)
}

fn read_pair(file: &mut BufReader<Arc<File>>) -> io::Result<Option<KeyValue>> {
    if file.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; 4];
    file.read_exact(&mut length)?;
    let mut pair = vec![0; u32::from_le_bytes(length) as usize];
    file.read_exact(&mut pair)?;
    let pair = KeyValue::decode(Bytes::from(pair));
    pair.map(Some).map_err(io::Error::other)
}

pub(crate) fn warn(message: &str) {
    // There is nowhere to report a closed standard error.
    drop(tell(format_args!("Warning: {}", text::line(message))));
}
