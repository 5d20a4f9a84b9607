//! Which program and engine a member runs, and whether its settings still describe its cluster.
use std::collections::BTreeMap;

use super::{Examined, Finding};

/// The program that a member runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Program {
    /// `Varve` or `etcd`.
    pub name: &'static str,
    /// The program's own version.
    pub version: String,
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
            ("Varve", label("varve_build_info", "version")?)
        } else {
            ("etcd", etcd_version.clone())
        };
        Some(Self {
            name,
            version,
            etcd_version,
        })
    }

    /// The name and the program's own version.
    pub fn release(&self) -> String {
        format!("{} {}", self.name, self.version)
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

/// One finding for each storage engine, with the members that use it.
pub(super) fn engines(members: &[Examined<'_>]) -> Vec<Finding> {
    let mut engines: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for member in members {
        if let Some(engine) = member.engine() {
            engines.entry(engine).or_default().push(member.name());
        }
    }
    let findings = engines.iter().map(|(engine, names)| {
        Finding::good(format!(
            "The {engine} engine is used by: {}",
            names.join(", ")
        ))
    });
    findings.collect()
}

/// The settings of `member` that a change of the membership has outdated. Only a start without data reads them.
pub(super) fn stale_settings(member: &Examined<'_>, members: &[Examined<'_>]) -> Vec<Finding> {
    let finding = |flag: &str, value: String| {
        let label = format!("flag=\"{flag}\"");
        (member.metrics?.sum_of("varve_server_flag_stale", &label)? > 0.0).then(|| {
            Finding::note(
                format!("Member {}: --{flag} is stale", member.name()),
                "It has no effect now, but the member needs it to find its place in the cluster after losing its data.",
            )
            .step(format!("Before its next start, set --{flag} to {value}"))
        })
    };
    let listed = members
        .iter()
        .filter(|it| !it.member.is_learner || it.member.id == member.member.id);
    let mut entries: Vec<_> = listed
        .flat_map(|it| (it.member.peer_urls.iter()).map(|url| format!("{}={url}", it.name())))
        .collect();
    entries.sort();
    let findings = [
        finding("initial-cluster", entries.join(",")),
        finding(
            "initial-advertise-peer-urls",
            member.member.peer_urls.join(","),
        ),
    ];
    findings.into_iter().flatten().collect()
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
