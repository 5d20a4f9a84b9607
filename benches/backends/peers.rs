//! Other databases (feature `light-peers`; RocksDB with feature `peers`), each with its own interface, and with
//! a sync for every commit.
use std::path::Path;

use anyhow::Result;

use crate::setting::Setting;
use crate::shared::adapters::{fjall, lmdb, redb};
use crate::store::{Entrant, Store};

mod adapted;
mod bbolt;
#[cfg(feature = "peers")]
mod rocksdb;

pub(crate) fn all(setting: &Setting) -> Vec<Entrant> {
    let mut all = vec![
        entrant("lmdb", |dir| adapted::open(lmdb::open, dir)),
        entrant("redb", |dir| adapted::open(redb::open, dir)),
        entrant("fjall", |dir| adapted::open(fjall::open, dir)),
    ];
    #[cfg(feature = "peers")]
    all.push(entrant("rocksdb", rocksdb::open));
    if setting.wants("bbolt")
        && let Some(program) = bbolt::program()
    {
        all.push(entrant("bbolt", |dir| bbolt::open(program, dir)));
    }
    all
}

fn entrant<S: Store + 'static>(
    name: &'static str,
    open: impl Fn(&Path) -> Result<S> + 'static,
) -> Entrant {
    Entrant {
        name,
        is_persistent: true,
        open: Box::new(move |_, dir| Ok(Box::new(open(dir)?))),
    }
}
