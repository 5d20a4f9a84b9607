//! The columns of the comparison.
use anyhow::{Context, Result, ensure};
use varve_mvcc::EngineKind;

use crate::settings::Settings;
use crate::shared::adapters;
use crate::shared::database::Open;

pub(crate) struct Contender {
    /// Its name in `VARVE_BENCH_ENGINES`.
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// `None` if this build lacks its feature.
    pub(crate) open: Option<Open>,
    is_default: bool,
}

macro_rules! peer {
    ($name:ident, $title:literal, $feature:literal) => {
        Contender {
            name: stringify!($name),
            title: $title,
            #[cfg(feature = $feature)]
            open: Some(adapters::$name::open),
            #[cfg(not(feature = $feature))]
            open: None,
            is_default: true,
        }
    };
}

static ALL: [Contender; 7] = [
    Contender {
        name: "btree",
        title: "Db btree",
        open: Some(|dir, _| adapters::db::open(dir, EngineKind::Btree)),
        is_default: true,
    },
    Contender {
        name: "lsm",
        title: "Db lsm",
        open: Some(|dir, _| adapters::db::open(dir, EngineKind::Lsm)),
        is_default: true,
    },
    Contender {
        name: "lsm-engine",
        title: "lsm engine",
        open: Some(adapters::lsm_engine::open),
        is_default: false,
    },
    peer!(redb, "redb", "light-peers"),
    peer!(fjall, "fjall", "light-peers"),
    peer!(lmdb, "LMDB", "light-peers"),
    peer!(surrealkv, "SurrealKV", "db-peers"),
];

pub(crate) fn find(name: &str) -> Result<&'static Contender> {
    let found = ALL.iter().find(|contender| contender.name == name);
    found.with_context(|| {
        let names: Vec<_> = ALL.iter().map(|contender| contender.name).collect();
        let names = names.join(", ");
        format!("failed to parse VARVE_BENCH_ENGINES: {name:?} is not one of {names}")
    })
}

pub(crate) fn wanted(settings: &Settings) -> Result<Vec<&'static Contender>> {
    match &settings.contenders {
        Some(names) => names.split(',').map(find).collect(),
        None => Ok(ALL.iter().filter(|c| c.is_default).collect()),
    }
}

/// Leaves out those that this build lacks, unless the user named them.
pub(crate) fn available(
    wanted: &[&'static Contender],
    settings: &Settings,
) -> Result<Vec<&'static Contender>> {
    let (built, missing): (Vec<_>, Vec<_>) = wanted.iter().partition(|c| c.open.is_some());
    if !missing.is_empty() {
        let missing: Vec<_> = missing.iter().map(|c: &&Contender| c.title).collect();
        let missing = missing.join(", ");
        let note = format!("this build lacks {missing}; enable the `db-peers` feature");
        ensure!(settings.contenders.is_none(), "failed to start: {note}");
        println!("Note: {note}.");
    }
    Ok(built)
}
