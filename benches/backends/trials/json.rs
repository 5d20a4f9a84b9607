//! The size of a store of objects like those of Kubernetes, and what writing it took.
use anyhow::Result;
use bytes::Bytes;
use varve_vfs::RealFs;

use super::bed::{file_bytes, mib};
use crate::ours;
use crate::pods;
use crate::setting::Setting;
use crate::shared::figures::ratio;
use crate::shared::meter::Meter;
use crate::shared::table::Table;

/// Writes of one commit.
const STEP: u64 = 1000;

pub(crate) fn run(setting: &Setting) -> Result<Table> {
    let step = setting.operations(STEP).max(20);
    let wanted = setting.data_bytes(256);
    println!(
        "\nPods as JSON, every one written four times, commits of {step}. Per byte of keys and values:"
    );
    let mut table = Table::new(
        "engine",
        &[
            "keys and values, MiB",
            "files",
            "files after `reclaim`",
            "written, `reclaim` included",
        ],
    );
    for ours in ours::persistent(setting) {
        let dir = setting.directory()?;
        let engine = ours.open(RealFs::shared(), dir.path())?;
        let meter = Meter::start();
        let (mut next, mut data) = (0, 0);
        while data < wanted {
            let objects: Vec<Bytes> = (next..next + step).map(|n| pods::write(n).into()).collect();
            data += objects.iter().map(|o| 17 + o.len() as u64).sum::<u64>();
            next = ours::append(&*engine, next, objects.into_iter())?;
        }
        let files = file_bytes(dir.path());
        engine.reclaim()?;
        let reclaimed = file_bytes(dir.path());
        let written = meter.stop().written.unwrap_or_default();
        let per_byte = |bytes| ratio(bytes, data);
        table.row(
            ours.name,
            &[
                mib(data).to_string(),
                format!("{:.3}", per_byte(files)),
                format!("{:.3}", per_byte(reclaimed)),
                format!("{:.2}", per_byte(written)),
            ],
        );
    }
    Ok(table)
}
