//! The size of a store of objects like those of Kubernetes, and what writing it took.
use anyhow::Result;
use bytes::Bytes;
use varve_vfs::RealFs;

use super::bed::{file_bytes, mib};
use crate::cost::Meter;
use crate::ours;
use crate::pods;
use crate::setting::Setting;
use crate::shared::figures::ratio;

/// Writes of one commit.
const STEP: u64 = 1000;

pub(crate) fn run(setting: &Setting) -> Result<()> {
    let wanted = setting.data_bytes(256);
    println!(
        "\nPods as JSON, every one written four times, commits of {STEP}. Per byte of keys and values:\n"
    );
    println!(
        "| engine | keys and values, MiB | files | files after `reclaim` | written, `reclaim` included |"
    );
    println!("|---|---|---|---|---|");
    for ours in ours::persistent(setting) {
        let dir = setting.directory()?;
        let engine = (ours.open)(RealFs::shared(), dir.path())?;
        let meter = Meter::start();
        let (mut next, mut data) = (0, 0);
        while data < wanted {
            let objects: Vec<Bytes> = (next..next + STEP).map(|n| pods::write(n).into()).collect();
            data += objects.iter().map(|o| 17 + o.len() as u64).sum::<u64>();
            next = ours::append(&*engine, next, objects.into_iter())?;
        }
        let files = file_bytes(dir.path());
        engine.reclaim()?;
        let reclaimed = file_bytes(dir.path());
        let written = meter.stop(0).written;
        let per_byte = |bytes| ratio(bytes, data);
        println!(
            "| {} | {} | {:.3} | {:.3} | {:.2} |",
            ours.name,
            mib(data),
            per_byte(files),
            per_byte(reclaimed),
            per_byte(written),
        );
    }
    Ok(())
}
