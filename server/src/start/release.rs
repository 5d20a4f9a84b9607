//! Which etcd release a member stands in for where `--compat-version` is absent.
//!
//! Called by the start-up code once the data directory is open, before anything is written to it. A member
//! goes on as what its directory is of, and one that joins becomes what its cluster agreed on: a cluster that
//! was not told to be raised can always go back to the etcd that it came from.
use varve_machine::StartError;
use varve_machine::apply::compat::{Minor, minor};
use varve_machine::apply::v2::has_v2_keys_after;
use varve_mvcc::schema;
use varve_state::refusal::{Evidence, decide};
use varve_state::side_file::{Contents, SideFile};
use varve_state::stored_release::{UNDECIDED, WITHOUT_TERM, release_for};

use super::bootstrap::Opened;
use crate::config::{CompatVersion, Config};
use crate::member::remote;
use crate::peers::client::PeerClient;

/// The version of the cluster that this member joined.
enum Joined {
    /// The member founded its cluster or has caught up, or a flag sets its release.
    Irrelevant,
    At(Minor),
    Unknown,
}

/// Selects the release that the member runs as, and logs what that means. `ask` gets the cluster version from the peers.
pub(super) fn settle(
    config: &mut Config,
    opened: &Opened,
    ask: &dyn Fn() -> Option<Minor>,
) -> Result<(), StartError> {
    let stored = opened.plan.release.version(&opened.plan.boot)?;
    let found = match joined_version(config, opened, ask)? {
        Joined::Irrelevant => stored,
        Joined::At(version) => stored.max(Some(version)),
        Joined::Unknown => return guess(config, opened, stored),
    };
    let Some(found) = found else {
        return Ok(());
    };
    config.stand_in_for(release_for(found));
    let of = format!("{}.{}", found.0, found.1);
    let compat = config.compat;
    decide(Evidence::Release {
        found,
        compat,
        enable_v2: config.enable_v2,
    })?;
    if found <= WITHOUT_TERM && compat > release_for(found) {
        tracing::warn!(
            cluster_version = of,
            "the cluster will be upgraded once all members run {compat}, and etcd {of} will no longer start from \
             this data directory; keep a copy of it if you may need to roll back"
        );
    } else if compat > release_for(found) {
        tracing::warn!(
            cluster_version = of,
            "the cluster will be upgraded once all members run {compat}, and etcd {of} will no longer start from \
             this data directory; to roll back, run `etcdctl downgrade enable {of}`"
        );
    } else if let Some(next) = CompatVersion::ALL.into_iter().find(|r| *r > compat) {
        tracing::info!(
            cluster_version = of,
            "running as etcd {compat}; to upgrade the cluster, set --compat-version={next} on all members"
        );
    }
    Ok(())
}

/// Selects the newest release that can run on this directory, because an older one may be unable to apply the log.
fn guess(config: &mut Config, opened: &Opened, stored: Option<Minor>) -> Result<(), StartError> {
    let may_have_v2 = stored.is_none_or(|version| release_for(version).has_v2_api());
    if may_have_v2 && has_v2_keys_after(opened.plan.v2.clone(), &opened.plan.boot)? {
        config.stand_in_for(CompatVersion::V35);
    } else {
        config.stand_in_for(config.newest_compat());
    }
    config.is_compat_guessed = true;
    tracing::warn!(
        "no peer reported the cluster version; running as etcd {} until the next restart, without upgrading the cluster",
        config.compat
    );
    Ok(())
}

/// The version of the cluster that this member joined, until its database has caught up with its own addition. Before
/// that, the directory has no version, or an old one from the beginning of the log. The peers' response is stored for
/// restarts.
fn joined_version(
    config: &Config,
    opened: &Opened,
    ask: &dyn Fn() -> Option<Minor>,
) -> Result<Joined, StartError> {
    let (fs, boot) = (&opened.plan.database.fs, &opened.plan.boot);
    let (id, dir) = (boot.node_id, &opened.plan.dir);
    let snapshot = opened.plan.engine.snapshot()?;
    let own_row = snapshot.get(schema::MEMBERS, format!("{id:x}").as_bytes())?;
    if own_row.is_some() {
        return Ok(Joined::Irrelevant);
    }
    let has_joined = match SideFile::JOINED_VERSION.read::<(u64, Option<Minor>)>(fs, dir)? {
        Contents::Found((owner, Some(version))) if owner == id && !boot.is_new => {
            return Ok(Joined::At(version));
        }
        Contents::Lost => true,
        // Only a founding member writes the first entries itself.
        stored => boot.is_unfinished() || stored.found() == Some((id, None)),
    };
    if !has_joined || !config.depends_on_compat.compat {
        return Ok(Joined::Irrelevant);
    }
    let version = ask();
    SideFile::JOINED_VERSION.write(fs, dir, &(id, version))?;
    Ok(version.map_or(Joined::Unknown, Joined::At))
}

/// The first decided cluster version that a peer reports.
pub(super) async fn ask_peers(
    config: &Config,
    opened: &Opened,
    client: &PeerClient,
) -> Option<Minor> {
    let timeout = config.request_timeout();
    let mut peers = opened.remotes.clone();
    if peers.is_empty() {
        // After a restart, only the flags have their URLs, at which another cluster may run by now.
        let described = config.initial_cluster.members("").ok()?;
        let others = described.iter().filter(|member| member.name != config.name);
        let urls = others.flat_map(|member| &member.peer_urls);
        let cluster = remote::first(urls.map(async |url| {
            let cluster = remote::fetch_cluster(client, url, timeout, false).await?;
            (cluster.cluster_id == opened.plan.boot.cluster_id).then_some(cluster)
        }));
        peers.extend(cluster.await?.members().cloned());
        peers.retain(|member| member.id != opened.plan.boot.node_id);
    }
    remote::first(peers.iter().map(async |peer| {
        let versions = remote::fetch_versions(client, peer, timeout).await?;
        minor(&versions.cluster).filter(|version| *version > UNDECIDED)
    }))
    .await
}
