//! The columns of the comparison.
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Result, ensure};
use varve_mvcc::EngineKind;
use varve_vfs::RealFs;

use crate::settings::Settings;
use crate::shared::database::{Database, Open, Tuning};
use crate::shared::{adapters, engines};
use crate::step::Suite::{self, Db, Engines, Headline, Wal};

pub(crate) struct Contender {
    /// Its name in `VARVE_BENCH_ENGINES`.
    pub(crate) name: &'static str,
    pub(crate) title: String,
    /// `None` if this build lacks its feature.
    pub(crate) open: Option<Open>,
    pub(crate) suites: &'static [Suite],
    is_default: bool,
}

macro_rules! peer {
    ($name:ident, $title:literal, $feature:literal, $suites:expr) => {
        Contender {
            name: stringify!($name),
            title: $title.to_owned(),
            #[cfg(feature = $feature)]
            open: Some(Box::new(adapters::$name::open)),
            #[cfg(not(feature = $feature))]
            open: None,
            suites: $suites,
            is_default: true,
        }
    };
}

fn ours(
    name: &'static str,
    title: &str,
    suites: &'static [Suite],
    open: impl Fn(&Path, Tuning) -> Result<Box<dyn Database>> + Send + Sync + 'static,
) -> Contender {
    Contender {
        name,
        title: title.to_owned(),
        open: Some(Box::new(open)),
        suites,
        is_default: true,
    }
}

fn engine_alone(engine: &'static engines::Registered) -> Contender {
    let title = format!("{} engine", engine.name);
    ours(engine.name, &title, &[Engines], |dir, tuning| {
        adapters::engine::open((engine.open_tuned)(RealFs::shared(), dir, tuning)?)
    })
}

#[rustfmt::skip]
static ALL: LazyLock<Vec<Contender>> = LazyLock::new(|| {
    let mut all = vec![
        ours("btree", "Db btree", &[Headline, Db], |dir, tuning| adapters::db::open(dir, tuning, EngineKind::Btree)),
        ours("lsm", "Db lsm", &[Headline, Db], |dir, tuning| adapters::db::open(dir, tuning, EngineKind::Lsm)),
    ];
    all.extend(engines::ALL.iter().filter(|engine| engine.is_persistent).map(engine_alone));
    let open_lsm = |dir: &Path, tuning| adapters::engine::open(engines::open_lsm(RealFs::shared(), dir, tuning)?);
    all.extend([
        Contender { is_default: false, ..ours("lsm-engine", "lsm engine", &[Headline, Db], open_lsm) },
        ours("wal", "varve-wal", &[Wal], adapters::log::open_wal),
        ours("file", "Plain file", &[Wal], adapters::log::open_file),
        peer!(redb, "redb", "light-peers", &[Headline, Db, Engines]),
        peer!(fjall, "fjall", "light-peers", &[Headline, Db, Engines, Wal]),
        peer!(lmdb, "LMDB", "light-peers", &[Headline, Db, Engines]),
        peer!(surrealkv, "SurrealKV", "db-peers", &[Headline, Db]),
    ]);
    all
});

pub(crate) fn find(name: &str, suite: Suite) -> Option<&'static Contender> {
    ALL.iter()
        .find(|c| c.name == name && c.suites.contains(&suite))
}

pub(crate) fn wanted(settings: &Settings) -> Result<Vec<&'static Contender>> {
    let Some(names) = &settings.contenders else {
        return Ok(ALL.iter().filter(|c| c.is_default).collect());
    };
    let known: BTreeSet<_> = ALL.iter().map(|c| c.name).collect();
    let mut wanted = Vec::new();
    for name in names.split(',') {
        ensure!(
            known.contains(name),
            "failed to parse VARVE_BENCH_ENGINES: {name:?} is not one of {}",
            Vec::from_iter(known).join(", ")
        );
        wanted.extend(ALL.iter().filter(|c| c.name == name));
    }
    Ok(wanted)
}

/// Leaves out those that this build lacks, unless the user named them.
pub(crate) fn available(
    wanted: &[&'static Contender],
    settings: &Settings,
) -> Result<Vec<&'static Contender>> {
    let (built, missing): (Vec<_>, Vec<_>) = wanted.iter().partition(|c| c.open.is_some());
    if !missing.is_empty() {
        let missing: Vec<_> = missing.iter().map(|c: &&Contender| &*c.title).collect();
        let missing = missing.join(", ");
        let note = format!("this build lacks {missing}; enable the `db-peers` feature");
        ensure!(settings.contenders.is_none(), "failed to start: {note}");
        println!("Note: {note}.");
    }
    Ok(built)
}
