//! `salvage`: copies the readable data of a corrupt database to a new snapshot.
//!
//! # Failure model
//! The snapshot is built under a temporary name, and gets its checksum last. It is renamed only after
//! it is durable and the report is printed. An interruption leaves at most a `.part` file.
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use varve_mvcc::schema;

use super::exit::bad_feature;
use super::print::Format;
use crate::console::Console;
use crate::dump_db::Latest;
use crate::dump_db::readable::{self, LossKind, Scope};

pub(super) mod args;
mod assess;
mod input;
mod output;
mod report;

use args::Salvage;
use assess::{Assessment, Verdict};
use input::Input;
use output::Output;

/// Returns the exit code, which tells how complete the snapshot is.
pub(super) fn run(
    args: &Salvage,
    format: Format,
    timeout: Duration,
    console: &mut Console<'_>,
) -> Result<u8> {
    if !matches!(format, Format::Simple | Format::Json) {
        return Err(bad_feature(
            "salvage supports only the simple and json output formats",
        ));
    }
    let input = Input::locate(&args.input, args.wal_dir.as_deref(), console.is_watched())?;
    input.check_is_outside(&args.output)?;
    Output::check_is_unused(&args.output)?;
    let _lock = input.lock(timeout)?;
    input.db.check_is_etcds()?;
    input.db.warn_of_checksums(console)?;
    let mut output = Output::create(&args.output)?;

    let mut leases = Latest::default();
    let recovered = readable::read(&input.db, Scope::All, &mut |row| {
        leases.add(&row, || row.kv.lease);
        output.put(schema::KEY, row.key.encode(), &row.stored)
    })?;
    let mut losses = recovered.losses.iter();
    if recovered.rows == 0
        && let Some(loss) = losses.find(|loss| loss.kind == LossKind::Bucket(schema::KEY))
    {
        bail!(
            "failed to salvage {}: no key is readable: {loss}",
            input.db.path.display()
        );
    }
    for (bucket, records) in &recovered.records {
        for (key, value) in records {
            output.put(*bucket, key.clone(), value)?;
        }
    }
    let assessment = Assessment::new(&input, recovered, &leases, args.disable_auth);
    if args.disable_auth || assessment.auth_enabled {
        let flag = [assessment.auth_enabled.into()];
        output.put(
            schema::AUTH,
            Bytes::from_static(assess::AUTH_ENABLED),
            &flag,
        )?;
    }
    let snapshot = output.finish()?;

    match format {
        Format::Json => report::json(&assessment, &args.output, console)?,
        _ => report::text(&assessment, console)?,
    }
    console.out.flush()?;
    snapshot.publish()?;
    console.note(&format_args!("wrote {}", args.output.display()))?;
    Ok(match assessment.verdict() {
        Verdict::Complete => 0,
        Verdict::Incomplete => 2,
        Verdict::Unverified => 3,
    })
}
