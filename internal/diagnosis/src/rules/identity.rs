//! Whether a status response came from the expected member, and which program that member runs.
use std::collections::BTreeMap;

use varve_proto::etcdserverpb::{Member, StatusResponse};

use super::{Examined, Finding};

const MISDIRECTED: &str = "its client URL leads to ";
const OTHER_CLUSTER: &str = "a different cluster";

/// Rejects a status that another server sent from the member's client URL. `cluster_id` is the member list's.
#[doc(hidden)]
pub fn verify_identity(
    member: &Member,
    cluster_id: u64,
    status: StatusResponse,
) -> Result<StatusResponse, String> {
    // A gRPC proxy lists itself without an ID.
    match status.header.as_ref().filter(|_| member.id != 0) {
        Some(header) if cluster_id != 0 && header.cluster_id != cluster_id => Err(format!(
            "{MISDIRECTED}{OTHER_CLUSTER}, with the cluster ID {:x}",
            header.cluster_id
        )),
        Some(header) if header.member_id != member.id => {
            Err(format!("{MISDIRECTED}member {:x}", header.member_id))
        }
        _ => Ok(status),
    }
}

/// Whether this is an error of [`verify_identity`]. The member's own state is then unknown.
#[doc(hidden)]
pub fn is_misdirected(error: &str) -> bool {
    error.starts_with(MISDIRECTED)
}

/// Whether this error of [`verify_identity`] is about a member of another cluster.
#[doc(hidden)]
pub fn leads_to_other_cluster(error: &str) -> bool {
    let target = error.strip_prefix(MISDIRECTED);
    target.is_some_and(|target| target.starts_with(OTHER_CLUSTER))
}

pub(super) fn misdirected(member: &Examined<'_>) -> Option<Finding> {
    let error = member.status.err()?;
    let target = error.strip_prefix(MISDIRECTED)?;
    let what = format!("Member {} could not be checked", member.name());
    let why = format!("Its client URL leads to {target}.");
    Some(Finding::bad(what, why).step(if leads_to_other_cluster(error) {
        "Clients that discover this URL use the other cluster's data. Find out whether the member was promoted or restored, or its address was reused."
    } else {
        "Run varvectl doctor with an endpoint of each member, or give each member its own --advertise-client-urls."
    }))
}

/// The program that a member runs.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Program {
    /// `Varve` or `etcd`.
    pub name: &'static str,
    /// The program's own version. Varve 0.2 and earlier do not report it.
    pub version: Option<String>,
    /// The etcd version that the member reports to clients.
    pub etcd_version: String,
}

impl Program {
    /// Returns `None` if the member's metrics are unavailable, because its status is the same for both programs.
    pub fn of(member: &Examined<'_>) -> Option<Self> {
        let metrics = member.metrics?;
        let label = |metric, label| metrics.values_of(metric, label).pop_first();
        let etcd_version = label("etcd_server_version", "server_version")?;
        let (name, version) = if metrics.has_prefix("varve_") {
            ("Varve", label("varve_build_info", "version"))
        } else {
            ("etcd", Some(etcd_version.clone()))
        };
        Some(Self {
            name,
            version,
            etcd_version,
        })
    }

    /// The name and the program's own version.
    pub fn release(&self) -> String {
        let version = self.version.as_deref().unwrap_or("0.2 or earlier");
        format!("{} {version}", self.name)
    }

    fn describe(&self) -> String {
        match self.name {
            "etcd" => self.release(),
            _ => format!("{} (as etcd {})", self.release(), self.etcd_version),
        }
    }
}

/// One finding for each program, with the members that run it.
pub(super) fn programs(members: &[Examined<'_>]) -> Vec<Finding> {
    let mut programs: BTreeMap<Program, Vec<String>> = BTreeMap::new();
    for member in members {
        if let Some(program) = Program::of(member) {
            programs.entry(program).or_default().push(member.name());
        }
    }
    let findings = programs.iter().map(|(program, names)| {
        Finding::good(format!(
            "{} runs on: {}",
            program.describe(),
            names.join(", ")
        ))
    });
    findings.collect()
}

/// A member that could not find its cluster again with an empty data directory.
pub(super) fn lacks_peers(member: &Examined<'_>) -> Option<Finding> {
    (member.gauge("varve_server_flags_lack_peers")? > 0.0).then(|| {
        Finding::note(
            format!("Member {}: its flags name none of its peers", member.name()),
            "If it loses its data while they cannot reach it, it may create a second cluster.",
        )
        .step("Restart it with --join and the other members' client URLs, or with all members in --initial-cluster.")
    })
}
