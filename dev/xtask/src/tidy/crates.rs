//! Who may depend on whom: the table of docs/ARCHITECTURE.md, held against the manifests.
//!
//! Only what a crate is built with counts; tests may look at anything.

use anyhow::{Context, Result};
use serde_json::Value;

use super::Breach;

/// A crate's directory and the directories of those it may use. `None`: all of them.
const EDGES: [(&str, Option<&[&str]>); 39] = [
    ("proto", Some(&[])),
    ("vfs", Some(&[])),
    ("wal", Some(&["proto", "vfs"])),
    ("snap", Some(&["proto", "vfs"])),
    ("backend", Some(&["proto"])),
    ("backend-btree", Some(&["backend", "vfs"])),
    ("backend-lsm", Some(&["backend", "vfs"])),
    (
        "mvcc",
        Some(&[
            "backend",
            "backend-btree",
            "backend-lsm",
            "proto",
            "vfs",
            "wal",
        ]),
    ),
    ("raft", Some(&["proto"])),
    ("tls", Some(&[])),
    ("v2store", Some(&[])),
    ("wire", Some(&[])),
    (
        "raftnode",
        Some(&[
            "raft", "wal", "snap", "vfs", "proto", "rpc", "tls", "v2store",
        ]),
    ),
    ("archive", Some(&["proto", "rpc", "syntax", "vfs", "wal"])),
    ("kubernetes", Some(&["proto"])),
    (
        "client",
        Some(&["kubernetes", "proto", "rpc", "tls", "wire"]),
    ),
    (
        "console",
        Some(&["client", "diagnosis", "kubernetes", "survey"]),
    ),
    ("survey", Some(&["client", "diagnosis"])),
    ("rpc", Some(&["proto", "tls", "wire"])),
    ("syntax", Some(&[])),
    (
        "machine",
        Some(&[
            "archive",
            "backend",
            "backend-lsm",
            "mvcc",
            "proto",
            "raftnode",
            "syntax",
            "tls",
            "v2store",
            "wal",
        ]),
    ),
    (
        "state",
        Some(&[
            "archive",
            "backend",
            "backend-btree",
            "backend-lsm",
            "diagnosis",
            "machine",
            "mvcc",
            "proto",
            "raftnode",
            "snap",
            "syntax",
            "tls",
            "v2store",
            "vfs",
            "wal",
        ]),
    ),
    ("settings", Some(&["client", "machine", "syntax", "tls"])),
    ("telemetry", Some(&["client", "proto", "rpc", "vfs"])),
    (
        "proxy",
        Some(&["client", "proto", "rpc", "syntax", "telemetry", "tls"]),
    ),
    ("diagnosis", Some(&["proto", "syntax"])),
    ("manual", Some(&["server", "tools"])),
    ("server", None),
    (
        "offline",
        Some(&[
            "archive",
            "backend",
            "backend-btree",
            "backend-lsm",
            "client",
            "diagnosis",
            "kubernetes",
            "machine",
            "mvcc",
            "proto",
            "raftnode",
            "settings",
            "snap",
            "state",
            "syntax",
            "tls",
            "v2store",
            "vfs",
            "wal",
        ]),
    ),
    (
        "tools",
        Some(&[
            "archive",
            "backend",
            "backend-btree",
            "backend-lsm",
            "client",
            "console",
            "diagnosis",
            "kubernetes",
            "machine",
            "mvcc",
            "offline",
            "proto",
            "raftnode",
            "rpc",
            "settings",
            "snap",
            "state",
            "survey",
            "syntax",
            "tls",
            "v2store",
            "vfs",
            "wal",
        ]),
    ),
    ("benches", None),
    ("bench-driver", Some(&["mvcc", "testkit"])),
    ("drill", Some(&["testkit"])),
    ("powercut", Some(&["mvcc", "wal"])),
    ("features", None),
    ("sim", None),
    ("needs-linux", Some(&[])),
    ("testkit", Some(&[])),
    ("xtask", None),
];

/// Crates that may be asynchronous. `raftnode` may in its transport (see `sources`); `proto` has
/// tonic behind a feature.
const ASYNC: [&str; 17] = [
    "features",
    "drill",
    "proxy",
    "telemetry",
    "machine",
    "rpc",
    "server",
    "tools",
    "benches",
    "sim",
    "xtask",
    "raftnode",
    "tls",
    "client",
    "console",
    "survey",
    "archive",
];

/// Names, and beginnings of names, of crates that bring a runtime along.
const RUNTIMES: [&str; 6] = ["tokio", "hyper", "tonic", "axum", "async-", "futures"];

/// Crates that use no packages of others but these. The consensus core and the v2 store build alone in seconds,
/// and the messages that the core speaks must not take that away.
const FEW: [(&str, &[&str]); 5] = [
    ("raft", &["bytes"]),
    ("syntax", &["icu_properties"]),
    ("proto", &["base64", "bytes", "prost"]),
    (
        "v2store",
        &["chrono", "memchr", "percent-encoding", "thiserror"],
    ),
    ("wire", &["bytes"]),
];

/// `metadata` is the output of `cargo metadata --no-deps`.
pub(super) fn check(metadata: &str) -> Result<Vec<Breach>> {
    let metadata: Value = serde_json::from_str(metadata).context("cargo metadata is no JSON")?;
    let mut breaches = Vec::new();
    for package in list(&metadata, "packages") {
        let name = text(package, "name");
        let Some(directory) = name.strip_prefix("varve-") else {
            breaches.push(Breach::new(name, 0, "a package is named varve-<directory>"));
            continue;
        };
        let manifest = text(package, "manifest_path");
        let root = format!("{}/", text(&metadata, "workspace_root"));
        let manifest = manifest.strip_prefix(&root).unwrap_or(manifest);
        let Some((_, allowed)) = EDGES.iter().find(|(known, _)| *known == directory) else {
            breaches.push(Breach::new(
                manifest,
                0,
                "a crate the edge table does not know; it needs a reason in docs/adr",
            ));
            continue;
        };
        for dependency in list(package, "dependencies") {
            // Normal dependencies have no kind.
            if !dependency["kind"].is_null() {
                continue;
            }
            let optional = dependency["optional"].as_bool().unwrap_or_default();
            let hidden = directory == "proto" && optional;
            let used = text(dependency, "name");
            if let Some(used) = used.strip_prefix("varve-")
                && allowed.is_some_and(|allowed| !allowed.contains(&used))
            {
                breaches.push(Breach::new(
                    manifest,
                    0,
                    format!("{directory} may not use {used}"),
                ));
            }
            let few = FEW.iter().find(|(known, _)| *known == directory);
            if !used.starts_with("varve-")
                && !hidden
                && few.is_some_and(|(_, packages)| !packages.contains(&used))
            {
                let what = format!("{directory} builds alone in seconds; {used} is not for it");
                breaches.push(Breach::new(manifest, 0, what));
            }
            // futures-core has only traits.
            let runtime =
                used != "futures-core" && RUNTIMES.iter().any(|runtime| used.starts_with(runtime));
            if runtime && !hidden && !ASYNC.contains(&directory) {
                let what = format!("{directory} is synchronous and may not use {used}");
                breaches.push(Breach::new(manifest, 0, what));
            }
        }
    }
    Ok(breaches)
}

fn list<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value[key].as_array().into_iter().flatten()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}
