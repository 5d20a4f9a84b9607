//! Decides whether a directory may be opened, and whether a member may take its place in a cluster. No recovery applies
//! to these refusals.
//!
//! A caller passes each piece of evidence to [`decide`] before the write that it could forbid. Nothing here does I/O.
use std::path::{Path, PathBuf};

use varve_diagnosis::advice;
use varve_machine::CompatVersion;
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_machine::apply::compat::Minor;
use varve_raftnode::membership::{Cluster, Member, MembershipError};

use crate::start_advice::{StartAdvice as _, conversion_command};

/// What a start has found, and the flags that it must fit.
#[derive(Debug)]
pub enum Evidence<'a> {
    /// The data directory's path exists.
    Root {
        path: &'a Path,
        is_dir: bool,
        has_proxy: bool,
    },
    Engines(Engines<'a>),
    /// `recoverable_index` is the index that the store reaches by replaying the WAL.
    UnusedFile {
        found: TwoDatabases<'a>,
        recoverable_index: u64,
    },
    /// The cluster version, and the release that the member would run as.
    Release {
        found: Minor,
        compat: CompatVersion,
        enable_v2: bool,
    },
    /// A peer of a member that is about to bootstrap a cluster is already running.
    Bootstrap {
        id: u64,
        running: &'a Cluster,
    },
    /// A peer's member list, compared with the `described` members in `--initial-cluster`.
    MemberList {
        running: &'a Cluster,
        described: usize,
        /// A member whose URLs none of them has.
        unmatched: Option<&'a Member>,
    },
    /// The learners in the cluster, including a joining one.
    Learners {
        count: usize,
        limit: usize,
    },
    /// A voter that the Raft configuration lacks is running, and lists both itself and this member.
    UnlistedVoter {
        id: u64,
        has_quorum: bool,
        has_same_log: bool,
    },
}

/// The databases in `dir`, and the engine options.
#[derive(Debug)]
pub struct Engines<'a> {
    pub dir: &'a Path,
    pub present: Option<EngineKind>,
    pub foreign: Option<ForeignStore>,
    pub asked: Option<EngineKind>,
    /// The name of the registered custom engine.
    pub custom: Option<&'a str>,
    pub locks_memory: bool,
}

/// A store of an engine that this program cannot open, which would otherwise look like an empty directory.
#[derive(Debug)]
pub struct ForeignStore {
    pub path: PathBuf,
    /// The name of its engine, or `None` for the LSM engine.
    pub custom: Option<String>,
}

/// etcd's `db` file beside the store of another engine, each with its Raft index.
#[derive(Debug)]
pub struct TwoDatabases<'a> {
    pub dir: &'a Path,
    pub engine: &'a str,
    pub file: (PathBuf, u64),
    pub store: (PathBuf, u64),
}

/// # Errors
/// The evidence forbids the start.
pub fn decide(evidence: Evidence<'_>) -> Result<(), StartError> {
    Err(match evidence {
        Evidence::Root { path, is_dir, .. } if !is_dir => {
            StartError::NotADirectory { path: path.into() }
        }
        Evidence::Root {
            path, has_proxy, ..
        } if has_proxy => StartError::ProxyDir { path: path.into() },
        Evidence::Engines(engines) => return engines.decide(),
        Evidence::UnusedFile {
            found,
            recoverable_index,
        } if found.file.1 > recoverable_index => found.conflict(),
        Evidence::Release {
            found: (major, minor),
            compat,
            enable_v2,
        } if enable_v2 && !compat.has_v2_api() => StartError::Other(format!(
            "the cluster is at version {major}.{minor}, which has no v2 API: start this member without --enable-v2"
        )),
        Evidence::Bootstrap { id, running }
            if running
                .member(id)
                .is_some_and(|m| !m.client_urls.is_empty()) =>
        {
            let is_voter = running.voters().any(|voter| voter.id == id);
            let advice = if is_voter && running.voters().count() == 2 {
                advice::ONE_OF_TWO
            } else {
                advice::HAS_RUN
            };
            let reason = format!("member {id:x} has already been bootstrapped");
            StartError::unrecovered(None, reason, advice)
        }
        Evidence::MemberList {
            running, described, ..
        } if running.members().count() != described => {
            other_members(running, "member count is unequal")
        }
        Evidence::MemberList {
            running,
            unmatched: Some(member),
            ..
        } => {
            let (id, urls) = (member.id, member.peer_urls.join(" "));
            let why = format!("PeerURLs: no match found for existing member ({id:x}, [{urls}])");
            other_members(running, &why)
        }
        Evidence::Learners { count, limit } if count > limit => {
            StartError::Other(MembershipError::TooManyLearners.to_string())
        }
        // A restore can reproduce the IDs, so they prove nothing.
        Evidence::UnlistedVoter {
            id,
            has_quorum,
            has_same_log,
        } if has_quorum || has_same_log => {
            let reason = format!(
                "the Raft configuration lacks the voter {id:x}, which is running and which the database lists"
            );
            StartError::unrecovered(None, reason, advice::UNLISTED_VOTER)
        }
        _ => return Ok(()),
    })
}

fn other_members(running: &Cluster, why: &str) -> StartError {
    let describe = |m: &Member| format!("{:x}={}", m.id, m.peer_urls.join(","));
    let peers: Vec<_> = running.members().map(describe).collect();
    let reason = format!("error validating peerURLs {{{}}}: {why}", peers.join(" "));
    StartError::unrecovered(None, reason, advice::OTHER_MEMBERS)
}

impl Engines<'_> {
    /// The engine that the member would use.
    pub(crate) fn kind(&self) -> EngineKind {
        self.present.or(self.asked).unwrap_or_default()
    }

    fn decide(self) -> Result<(), StartError> {
        let (kind, path) = (self.kind(), self.dir.to_owned());
        if let Some(ForeignStore { path, custom }) = self.foreign {
            let advice = match custom {
                Some(_) => {
                    "open it with a program that registers this engine through ServerBuilder::custom_engine".to_owned()
                }
                None => format!("to use a custom engine, first run: {}", conversion_command(self.dir, EngineKind::Btree)),
            };
            let engine = varve_syntax::escape(custom.as_deref().unwrap_or("lsm"));
            let what = format!("the database uses the {engine} engine; {advice}");
            return Err(StartError::Mismatch { path, what });
        }
        Err(
            match (self.asked.filter(|asked| *asked != kind), self.custom) {
                (Some(asked), None) => StartError::OtherEngine {
                    conversion: conversion_command(&path, asked),
                    path,
                    present: kind,
                    asked,
                },
                (Some(asked), Some(custom)) => {
                    let name = |kind| match kind {
                        EngineKind::Btree => "btree",
                        _ => custom,
                    };
                    let what = format!(
                        "the database uses the {} engine, but the member is configured with {}; convert it first with \
                     ServerBuilder::convert",
                        name(kind),
                        name(asked)
                    );
                    StartError::Mismatch { path, what }
                }
                (None, None) if kind == EngineKind::Custom => StartError::Other(
                    "no custom engine is registered; use ServerBuilder::custom_engine".to_owned(),
                ),
                _ if kind != EngineKind::Btree && self.locks_memory => {
                    let what = "--memory-mlock requires --backend btree: the lsm engine is designed for databases larger than memory";
                    StartError::Other(what.to_owned())
                }
                _ => return Ok(()),
            },
        )
    }
}

impl TwoDatabases<'_> {
    pub(crate) fn conflict(self) -> StartError {
        let ((file, file_index), (store, store_index)) = (self.file, self.store);
        let engine = self.engine;
        let (keep, discard) = if file_index > store_index {
            ("db", store)
        } else {
            (engine, file)
        };
        StartError::Mismatch {
            path: self.dir.to_owned(),
            what: format!(
                "found two databases with different content: db at raft index {file_index} and {engine} at raft index \
                 {store_index}. This can happen when etcd is started on another engine's data directory. Both were kept. To \
                 continue with {keep}, move {} out of the data directory and retry",
                discard.display()
            ),
        }
    }
}

#[cfg(test)]
mod tests;
