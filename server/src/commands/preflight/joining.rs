//! Checks a new member against the cluster that it will join, before or after `member add`. It only reads.
use std::io::ErrorKind;
use std::net::TcpListener;

use futures_util::future::join_all;
use varve_machine::apply::compat::minor;
use varve_raftnode::membership::{Cluster, Member, member_id};
use varve_state::layout::DataDir;
use varve_state::refusal::{Evidence, decide};

use super::configuration::{is_unix, listen_urls};
use super::connect::{self, TIMEOUT};
use super::peers::Topology;
use super::report::{Level, Report};
use super::settings;
use crate::config::{CompatVersion, Config};
use crate::member::remote::{downgrade_enabled, fetch_versions};
use crate::peers::client::PeerClient;
use crate::peers::cluster_api::Grpc;
use crate::start::enroll::roster::{Roster, Setback, with_peers};
use crate::start::join::assign_ids;
use crate::start::repair::listed_as;

/// Whether the flags describe a member that has no data and is meant to join a cluster.
pub(super) fn applies(config: &Config) -> bool {
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let is_empty = [dir.wal, dir.snap]
        .iter()
        .all(|path| match path.read_dir() {
            Ok(mut entries) => {
                entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
            }
            Err(error) => error.kind() == ErrorKind::NotFound,
        });
    is_empty && (!config.initial_cluster_is_new || config.serve_as_learner)
}

/// With `--join`, puts the cluster's members in `config`.
pub(super) async fn find_members(config: &mut Config) -> Result<(), String> {
    if config.join.is_none() {
        return Ok(());
    }
    let roster = Roster::fetch(config, &Grpc(config)).await;
    let roster = roster.map_err(|setback| match setback {
        Setback::Wait(cause) | Setback::Disagreement(cause) => {
            format!("failed to get the member list: {cause}")
        }
        Setback::Stop(error) => super::data::with_advice(config, &error),
    })?;
    let members: Vec<_> = roster.cluster.members().cloned().collect();
    let own = listed_as(&members, &Topology::new(config, None).own_urls).await;
    *config = with_peers(config, &roster.peers(own.map(|own| own.id)));
    Ok(())
}

/// Updates `config` with the cluster's version. Returns the error that prevented the remaining checks.
pub(super) async fn check(
    config: &mut Config,
    topology: &Topology,
    offline: bool,
    report: &mut Report,
) -> Result<(), String> {
    if config.initial_cluster_is_new {
        report.error("this member would create a cluster; set --initial-cluster-state existing");
    }
    if offline {
        return Err("a new member cannot be checked with --offline; for an existing member, check --data-dir".to_owned());
    }
    config.initial_cluster.verify_join(&config.name)?;
    let client = connect::as_peer(config).ok_or("not checked because of the errors above")?;
    let mut cluster = running_cluster(&client, topology, report).await?;
    let own = find_or_add(config, topology, &mut cluster, report).await?;
    let mut described = config
        .initial_cluster
        .members(&config.initial_cluster_token)?;
    if let Err(error) = assign_ids(&mut described, &cluster).await {
        report.error(format!(
            "--initial-cluster must list every member and this one: {error}"
        ));
    } else if !described
        .iter()
        .any(|member| member.name == config.name && member.id == own)
    {
        report.error("--name selects another member's URLs in --initial-cluster, so this member would use its ID");
    }
    let count = cluster.members().filter(|member| member.is_learner).count();
    let limit = config.max_learners;
    if decide(Evidence::Learners { count, limit }).is_err() {
        report.error(format!(
            "--max-learners is {limit}, but the cluster would need {count}; remove a learner, or raise it on every member"
        ));
    }
    let others: Vec<_> = cluster
        .members()
        .filter(|member| member.id != own)
        .cloned()
        .collect();
    check_addresses(config, &others, report);
    check_version(config, &client, &others, report).await;
    settings::check(config, &others, report.section("settings")).await;
    Ok(())
}

/// An error for a serving learner, and a warning for a member that may be meant to vote.
fn severity(config: &Config) -> Level {
    if config.serve_as_learner {
        Level::Error
    } else {
        Level::Warning
    }
}

async fn running_cluster(
    client: &PeerClient,
    topology: &Topology,
    report: &mut Report,
) -> Result<Cluster, String> {
    let responses = join_all(
        topology
            .others
            .iter()
            .map(|member| connect::fetch(client, &member.peer_urls)),
    )
    .await;
    let mut clusters = Vec::new();
    for (member, response) in topology.others.iter().zip(responses) {
        match response {
            Ok(cluster) => clusters.push(cluster),
            Err(cause) => report.error(format!("member {:?} {cause}", member.name)),
        }
    }
    if clusters
        .windows(2)
        .any(|pair| pair[0].cluster_id != pair[1].cluster_id)
    {
        return Err("--initial-cluster lists members of different clusters".to_owned());
    }
    // A member may not have applied the addition yet.
    let newest = clusters
        .into_iter()
        .max_by_key(|cluster| cluster.members().count());
    newest.ok_or_else(|| {
        "no other member in --initial-cluster responded, so the settings were not compared"
            .to_owned()
    })
}

/// Returns this member's ID in `cluster`, after adding it to that copy as `member add --learner` would.
async fn find_or_add(
    config: &Config,
    topology: &Topology,
    cluster: &mut Cluster,
    report: &mut Report,
) -> Result<u64, String> {
    let (urls, cluster_id) = (&topology.own_urls, cluster.cluster_id);
    let members: Vec<_> = cluster.members().cloned().collect();
    if let Some(member) = listed_as(&members, urls).await {
        let id = member.id;
        if !member.name.is_empty() || !member.client_urls.is_empty() {
            return Err(format!(
                "no WAL found, but member {:?} has already run at this peer URL; check --data-dir and --wal-dir, \
                 or use another URL for a new member",
                member.name
            ));
        }
        if member.is_learner {
            report.ok(format!(
                "this member would join cluster {cluster_id:x} as learner {id:x}"
            ));
        } else {
            report.add(severity(config), format!(
                "member {id:x} was added as a voter, and already counts toward quorum; remove it and add it with --learner"
            ));
        }
        return Ok(id);
    }
    let next = match config.join {
        Some(_) => "it would add itself, which needs the root role if authentication is enabled",
        None => "add it with 'member add --learner'",
    };
    report.note(format!(
        "cluster {cluster_id:x} does not list this member yet; {next}"
    ));
    let id = member_id(urls, "preflight", None);
    cluster.restore_member(Member {
        id,
        peer_urls: urls.clone(),
        is_learner: true,
        ..Member::default()
    });
    Ok(id)
}

fn check_addresses(config: &Config, others: &[Member], report: &mut Report) {
    for member in others {
        if member.name == config.name {
            report.error(format!(
                "--name {:?} is already used by member {:x}",
                member.name, member.id
            ));
        }
        for url in &config.advertise_client_urls {
            if member.client_urls.contains(&url.to_string()) {
                report.add(
                    severity(config),
                    format!("member {:?} already advertises {url}", member.name),
                );
            }
        }
    }
    // With --socket-reuse-port, the start would succeed and take connections from the port's owner.
    for url in listen_urls(config).filter(|url| !is_unix(url)) {
        if let Err(error) = TcpListener::bind((url.host(), url.port())) {
            report.error(format!("cannot listen on {url}: {error}"));
        }
    }
}

async fn check_version(
    config: &mut Config,
    client: &PeerClient,
    others: &[Member],
    report: &mut Report,
) {
    super::releases::check_members(client, others, report).await;
    let versions = join_all(
        others
            .iter()
            .map(|member| fetch_versions(client, member, TIMEOUT)),
    )
    .await;
    let agreed = versions
        .iter()
        .flatten()
        .filter_map(|versions| minor(&versions.cluster))
        .max();
    let Some(agreed) = agreed.filter(|agreed| *agreed >= (3, 4)) else {
        report.error("no member reports a cluster version of 3.4 or later");
        return;
    };
    if let Some(release) = CompatVersion::ALL
        .into_iter()
        .find(|it| minor(it.cluster_version()) == Some(agreed))
    {
        config.stand_in_for(release);
    }
    let (own, cluster) = (config.compat, format!("{}.{}", agreed.0, agreed.1));
    match minor(own.cluster_version()).cmp(&Some(agreed)) {
        std::cmp::Ordering::Equal => report.ok(format!("this member would run as etcd {own}, like the cluster")),
        std::cmp::Ordering::Less => report.error(format!(
            "--compat-version {own} is lower than the cluster version {cluster}, which follows the oldest member, even a learner"
        )),
        std::cmp::Ordering::Greater => report.add(severity(config), format!(
            "--compat-version {own} is higher than the cluster version {cluster}, so this member would not behave like the others"
        )),
    }
    for (member, versions) in others.iter().zip(versions) {
        match versions {
            None => report.error(format!("member {:x} did not report its version", member.id)),
            Some(versions)
                if minor(&versions.server) > minor(own.cluster_version()).max(Some(agreed)) =>
            {
                report.add(severity(config), format!(
                    "member {:?} already runs etcd {}, and this member would block the upgrade; finish it first",
                    member.name, versions.server
                ));
            }
            Some(_) => {}
        }
    }
    if downgrade_enabled(client, others, TIMEOUT).await {
        report.add(
            severity(config),
            "the cluster is being downgraded; finish or cancel the downgrade first",
        );
    }
}
