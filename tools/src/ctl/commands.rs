//! All commands.

use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::Shell;

use super::access::auth::Auth;
use super::access::role::Role;
use super::access::user::User;
use super::care::console::Console;
use super::care::doctor::Doctor;
use super::care::load::Load;
use super::care::slow::Slow;
use super::care::space::Space;
use super::care::top::Top;
use super::care::watchers::Watchers;
use super::cluster::alarm::Alarm;
use super::cluster::check::Check;
use super::cluster::defrag::Defrag;
use super::cluster::downgrade::Downgrade;
use super::cluster::endpoint::Endpoint;
use super::cluster::member::Member;
use super::cluster::move_leader::MoveLeader;
use super::cluster::snapshot::Snapshot;
use super::context::Context;
use super::failure::Failure;
use super::keys::compaction::Compaction;
use super::keys::del::Del;
use super::keys::export::Export;
use super::keys::get::Get;
use super::keys::history::History;
use super::keys::import::Import;
use super::keys::lease::Lease;
use super::keys::mirror::MakeMirror;
use super::keys::put::Put;
use super::keys::txn::Txn;
use super::keys::undo::Undo;
use super::keys::watch::Watch;
use super::line::global::{Global, Release};
use super::line::help;
use super::output::say;
use super::turns::elect::Elect;
use super::turns::lock::Lock;

/// A command-line client for etcd and Varve, compatible with etcdctl.
#[derive(Debug, Parser)]
#[command(name = "varvectl", version, arg_required_else_help = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Get a key or a range of keys.
    Get(Get),
    /// Set the value of a key.
    Put(Put),
    /// Delete a key or a range of keys.
    Del(Del),
    /// Run an atomic transaction from standard input.
    ///
    /// The input has three sections, each ended by an empty line: comparisons, requests to run if
    /// all comparisons succeed, and requests to run otherwise.
    ///
    /// A comparison tests the `value`, `mod`, `create`, `version` or `lease` of a key, for example
    /// `mod("key1") > "0"`. Requests are `get`, `put` and `del`, with their usual flags.
    Txn(Txn),
    /// Watch a key or a range of keys for changes.
    ///
    /// A command after `--` runs for each event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE,
    /// ETCD_WATCH_KEY and ETCD_WATCH_VALUE set. Omit KEY when using --interactive, or when
    /// ETCDCTL_WATCH_KEY (and optionally ETCDCTL_WATCH_RANGE_END) is set.
    Watch(Watch),
    /// Show the uncompacted revisions of a key or prefix as diffs.
    History(History),
    /// Restore a key or prefix to an earlier revision or time, or from a backup.
    Undo(Undo),
    /// Write the keys of one revision as JSON lines.
    Export(Export),
    /// Write the keys of an export, or deleted keys that `etcd-dump-wal` has recovered.
    ///
    /// Skips keys that have another value, unconfirmed values, and keys whose lease is gone, unless a
    /// flag includes them. The command can be repeated, and `undo --from FILE` previews it.
    Import(Import),
    /// Compact the key history up to a revision.
    Compaction(Compaction),
    /// Grant, inspect, renew and revoke leases.
    Lease(Lease),

    /// Diagnose cluster problems and suggest fixes.
    ///
    /// Checks members, alarms, versions, disks, clocks, certificates and space usage. Exits with 1
    /// if a problem needs attention.
    Doctor(Doctor),
    /// Show live request rates, latency and lag for each member.
    ///
    /// Refreshes until Ctrl-C on a terminal. Prints once otherwise, or with -w json. The p99
    /// columns show the bounds of a histogram bucket.
    Top(Top),
    /// Show the users, connections and prefixes that cause the most load.
    ///
    /// Cost is a weighted sum of requests, bytes and keys visited. Each member reports only the
    /// requests that it received. Requires Varve, and the root role if authentication is enabled.
    Load(Load),
    /// Show live bytes, history bytes and growth rate by prefix.
    ///
    /// Each queried member scans its database, so the default timeout is one minute. Requires
    /// Varve, and the root role if authentication is enabled.
    Space(Space),
    /// Show recent slow requests and where they spent their time.
    ///
    /// Each member reports the requests that took longer than its
    /// --warning-unary-request-duration. Requires Varve, and the root role if authentication is
    /// enabled.
    Slow(Slow),
    /// Show watchers with their client, key range and lag.
    ///
    /// Each member reports its 100 most lagging watchers. Requires Varve, and the root role if
    /// authentication is enabled.
    Watchers(Watchers),
    /// Serve the web console for a cluster.
    ///
    /// Prints a URL that contains a random access token. Anyone with that URL can access the
    /// cluster with this command's client certificate. Users with passwords sign in through the
    /// browser.
    Console(Console),
    /// Show the health, status or hash of endpoints.
    Endpoint(Endpoint),
    /// List, add, remove, update and promote members.
    Member(Member),
    /// List and disarm alarms.
    Alarm(Alarm),
    /// Defragment member databases to reclaim disk space.
    Defrag(Defrag),
    /// Save, inspect and restore snapshots.
    Snapshot(Snapshot),
    /// Transfer leadership to another member.
    MoveLeader(MoveLeader),
    /// Downgrade the cluster version.
    Downgrade(Downgrade),
    /// Test cluster performance and memory usage.
    Check(Check),

    /// Continuously mirror keys to another cluster.
    MakeMirror(MakeMirror),

    /// Enable, disable or check authentication.
    Auth(Auth),
    /// Manage users and their roles.
    User(User),
    /// Manage roles and their permissions.
    Role(Role),

    /// Acquire a named lock.
    ///
    /// Without a command, prints the lock key and holds the lock until SIGINT or SIGTERM. Otherwise
    /// runs the command with ETCD_LOCK_KEY and ETCD_LOCK_REV set, and exits with its exit code.
    Lock(Lock),
    /// Campaign in or observe a leader election.
    Elect(Elect),
    /// Generate a shell completion script.
    Completion {
        /// Shell to generate the script for.
        shell: Shell,
    },
    /// List the global flags.
    Options,
    /// Print the version.
    Version,
}

impl Command {
    /// `ends_with_dashes`: nothing stands behind the `--` of the command line.
    pub(crate) async fn run(
        self,
        context: &Context,
        ends_with_dashes: bool,
    ) -> Result<(), Failure> {
        match self {
            Self::Get(get) => get.run(context).await,
            Self::Put(put) => put.run(context).await,
            Self::Del(del) => del.run(context).await,
            Self::Txn(txn) => txn.run(context).await,
            Self::Watch(watch) => watch.run(context, ends_with_dashes).await,
            Self::Compaction(compaction) => compaction.run(context).await,
            Self::Lease(lease) => lease.run(context).await,
            Self::Endpoint(endpoint) => endpoint.run(context).await,
            Self::Member(member) => member.run(context).await,
            Self::Alarm(alarm) => alarm.run(context).await,
            Self::Defrag(defrag) => defrag.run(context).await,
            Self::Snapshot(snapshot) => snapshot.run(context).await,
            Self::MoveLeader(move_leader) => move_leader.run(context).await,
            Self::Downgrade(downgrade) => downgrade.run(context).await,
            Self::Check(check) => check.run(context).await,
            Self::History(history) => history.run(context).await.map_err(Failure::explained),
            Self::Undo(undo) => undo.run(context).await.map_err(Failure::explained),
            Self::Import(import) => Box::pin(import.run(context))
                .await
                .map_err(Failure::explained),
            Self::Export(export) => export.run(context).await.map_err(Failure::explained),
            Self::MakeMirror(mirror) => mirror.run(context).await,
            Self::Doctor(doctor) => doctor.run(context).await,
            Self::Top(top) => top.run(context).await.map_err(Failure::explained),
            Self::Load(load) => load.run(context).await.map_err(Failure::explained),
            Self::Space(space) => space.run(context).await.map_err(Failure::explained),
            Self::Slow(slow) => slow.run(context).await.map_err(Failure::explained),
            Self::Watchers(watchers) => watchers.run(context).await.map_err(Failure::explained),
            Self::Console(console) => console.run(context).await,
            Self::Auth(auth) => auth.run(context).await,
            Self::User(user) => user.run(context).await,
            Self::Role(role) => role.run(context).await,
            Self::Lock(lock) => lock.run(context).await,
            Self::Elect(elect) => elect.run(context).await,
            Self::Completion { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut Cli::command(), "varvectl", &mut script);
                say(String::from_utf8_lossy(&script).trim_end())
            }
            Self::Options => say(help::options().trim_end()),
            Self::Version => version(context),
        }
    }
}

/// The first two lines are etcdctl's, for scripts that ask what they talk to.
fn version(context: &Context) -> Result<(), Failure> {
    let (release, api) = match context.form.release {
        Release::V35 => ("3.5.30", "3.5"),
        Release::V36 => ("3.6.17", "3.6"),
    };
    say(format_args!("etcdctl version: {release}"))?;
    say(format_args!("API version: {api}"))?;
    say(format_args!(
        "varvectl version: {}",
        env!("CARGO_PKG_VERSION")
    ))
}
