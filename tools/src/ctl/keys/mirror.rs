//! `make-mirror`: keeps another cluster's keys like those of this one.
use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;
use varve_client::proto::etcdserverpb::request_op::Request;
use varve_client::proto::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};
use varve_client::proto::mvccpb::event::EventType;
use varve_client::{Client, Config, Mirror, Secret, put, watch_prefix};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::line::global::{connect, credentials, tls_files};
use crate::ctl::output::say;
use crate::flags::values;

/// How often the number of mirrored keys is printed.
const REPORT: Duration = Duration::from_secs(30);

/// Copies keys to another cluster, then forwards changes until interrupted.
#[derive(Debug, Args)]
pub(crate) struct MakeMirror {
    /// Endpoint of the destination cluster.
    #[arg(value_name = "DESTINATION", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<String>,
    /// Key prefix to mirror.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Mirror changes starting at this revision and skip the initial copy.
    #[arg(long, default_value = "0", value_parser = values::int)]
    rev: i64,
    /// Maximum number of operations per transaction (0 keeps each source revision in one transaction).
    #[arg(long, value_name = "N", default_value_t = 128)]
    max_txn_ops: usize,
    /// Prefix that replaces --prefix in the destination cluster.
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    dest_prefix: OsString,
    /// Strip --prefix from keys in the destination cluster.
    #[arg(long)]
    no_dest_prefix: bool,
    /// Client certificate file for the destination cluster (PEM).
    #[arg(long, value_name = "FILE", value_parser = values::path())]
    dest_cert: Option<PathBuf>,
    /// Client private key file for the destination cluster (PEM).
    #[arg(long, value_name = "FILE", value_parser = values::path())]
    dest_key: Option<PathBuf>,
    /// CA bundle for verifying the destination cluster (PEM).
    #[arg(long, value_name = "FILE", value_parser = values::path())]
    dest_cacert: Option<PathBuf>,
    /// Connect to the destination without TLS unless its URL or a certificate flag requires it
    /// (default true).
    #[arg(long, default_value = "true")]
    dest_insecure_transport: bool,
    /// NAME[:PASSWORD] for authenticating to the destination cluster.
    #[arg(
        long,
        value_name = "USER",
        default_value = "",
        hide_default_value = true
    )]
    dest_user: Secret<String>,
    /// Password for --dest-user.
    #[arg(
        long,
        value_name = "PASSWORD",
        default_value = "",
        hide_default_value = true
    )]
    dest_password: Secret<String>,
}

/// The other cluster, and what has been copied there.
struct Destination {
    client: Client,
    from: OsString,
    to: OsString,
    max_ops: Option<NonZeroUsize>,
    copied: u64,
    reported: Instant,
}

impl Destination {
    fn key(&self, key: &[u8]) -> Vec<u8> {
        let rest = key.strip_prefix(self.from.as_bytes()).unwrap_or(key);
        [self.to.as_bytes(), rest].concat()
    }

    /// Sends the requests in transactions of `--max-txn-ops` operations, or of `default_ops` if that flag is 0.
    async fn write(&mut self, requests: Vec<Request>, default_ops: usize) -> Result<(), Failure> {
        for requests in requests.chunks(self.max_ops.map_or(default_ops, NonZeroUsize::get)) {
            let success = requests.iter().cloned().map(|request| RequestOp {
                request: Some(request),
            });
            let txn = TxnRequest {
                success: success.collect(),
                ..TxnRequest::default()
            };
            checked(&self.client, self.client.txn(txn).await)?;
            self.copied += requests.len() as u64;
        }
        if self.reported.elapsed() >= REPORT {
            self.reported = Instant::now();
            say(self.copied)?;
        }
        Ok(())
    }
}

impl MakeMirror {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [endpoint] = &*self.args else {
            return Err(Failure::arguments(
                "make-mirror takes one destination argument",
            ));
        };
        if self.no_dest_prefix && !self.dest_prefix.is_empty() {
            return Err(Failure::arguments(
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            ));
        }
        let certificates = [&self.dest_cert, &self.dest_key, &self.dest_cacert];
        let config = Config {
            endpoints: vec![endpoint.clone()],
            tls: tls_files(certificates, self.dest_insecure_transport, false)?,
            user: credentials(
                &self.dest_user,
                &self.dest_password,
                "Destination Password: ",
            )?,
            ..context.global.config()?
        };
        let to = match (self.no_dest_prefix, self.dest_prefix.is_empty()) {
            (true, _) => OsString::new(),
            (false, true) => self.prefix.clone(),
            (false, false) => self.dest_prefix,
        };
        let mut destination = Destination {
            client: connect(&config)?,
            from: self.prefix.clone(),
            to,
            max_ops: NonZeroUsize::new(self.max_txn_ops),
            copied: 0,
            reported: Instant::now(),
        };
        let source = context.patient_client()?;
        context
            .connect_or_wait(&source, &context.global.user)
            .await?;
        context
            .connect_or_wait(&destination.client, &self.dest_user)
            .await?;
        let first = match self.rev {
            2.. => self.rev,
            _ => copy(&source, self.prefix.as_bytes(), &mut destination).await? + 1,
        };
        follow(&source, self.prefix.as_bytes(), first, &mut destination).await
    }
}

/// Copies the keys as they are at one revision, and returns that.
async fn copy(
    source: &Client,
    prefix: &[u8],
    destination: &mut Destination,
) -> Result<i64, Failure> {
    let mut mirror = Mirror::new(source, prefix.to_owned());
    while let Some(pairs) = checked(source, mirror.next_page().await)? {
        let puts = pairs.into_iter().map(|pair| {
            let key = destination.key(&pair.key);
            Request::RequestPut(put(key, pair.value))
        });
        let puts = puts.collect();
        destination.write(puts, 1).await?;
    }
    Ok(mirror.revision())
}

/// Copies changes, those of a revision together.
async fn follow(
    source: &Client,
    prefix: &[u8],
    first: i64,
    destination: &mut Destination,
) -> Result<(), Failure> {
    let mut request = watch_prefix(prefix.to_owned());
    request.start_revision = first;
    let mut changes = source.watch(request).await?;
    while let Some(answer) = changes.next().await {
        let events = answer?.events;
        let revision = |event: &varve_client::proto::mvccpb::Event| {
            event.kv.as_ref().map_or(0, |pair| pair.mod_revision)
        };
        for events in events.chunk_by(|a, b| revision(a) == revision(b)) {
            let requests = events.iter().filter_map(|event| {
                let pair = event.kv.clone()?;
                let key = destination.key(&pair.key);
                Some(match event.r#type() {
                    EventType::Put => Request::RequestPut(put(key, pair.value)),
                    EventType::Delete => Request::RequestDeleteRange(DeleteRangeRequest {
                        key: key.into(),
                        ..DeleteRangeRequest::default()
                    }),
                })
            });
            let requests = requests.collect();
            destination.write(requests, usize::MAX).await?;
        }
    }
    Ok(())
}
