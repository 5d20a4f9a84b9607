//! `restore`: any moment that an archive reaches.
use anyhow::{Context as _, Result};
use varve_server::{Archive, MemberPlace, Moment, Rewind as Wanted, rewind};
use varve_v2store::Time;
use varve_vfs::RealFs;

use super::args::Rewind;
use crate::console::Console;

/// Makes the data directory of a member whose new cluster begins with a moment of an archived one.
pub(super) fn run(args: &Rewind, console: &mut Console<'_>) -> Result<()> {
    let to = match (args.to_revision, &args.to_time) {
        (Some(revision), _) => Moment::Revision(revision),
        (None, Some(time)) => Moment::Time(unix_ms(time)?),
        (None, None) => Moment::Latest,
    };
    let identity = args.member.identity()?;
    let place = MemberPlace::new(args.data_dir.clone(), args.member.wal_dir.as_deref());
    place.check_is_empty(&RealFs::shared())?;
    let mut chain = Archive::open(&args.from)?.chain(to, args.timeline.as_deref())?;
    let (revision, _) = chain.base_moment();
    console.note(&format_args!(
        "starting from base revision {revision} in {}",
        chain.timeline().display()
    ))?;
    let wanted = Wanted {
        place: &place,
        identity: &identity,
        to,
        only_if_alone: false,
        revision_bump: args.raise.revision_bump()?,
    };
    let mut progress = console.progress(chain.base_bytes());
    let reached = rewind(&wanted, &mut chain, &mut |bytes| progress.advance(bytes))?;
    drop(progress);
    console.note(&format_args!(
        "restored revision {} to {} (WAL entries replayed: {})",
        reached.revision,
        args.data_dir.display(),
        reached.entries
    ))
}

/// Milliseconds since 1970.
fn unix_ms(text: &str) -> Result<u64> {
    let time = Time::parse(text)
        .with_context(|| format!("--to-time {text}: expected a time like 2026-12-24T18:00:00Z"))?;
    u64::try_from(time.unix_nanos() / 1_000_000).context("--to-time is before 1970")
}
