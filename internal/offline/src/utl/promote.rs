//! `promote`: a new cluster from a standby's data directory.
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;
use serde_json::json;
use varve_archive::format_time;
use varve_diagnosis::advice;
use varve_diagnosis::remedy::Subject;
use varve_machine::StartError;
use varve_state::directory::locate::locate;
use varve_state::layout::DataDir;
use varve_state::{InitialCluster, PromoteOptions, Promoted, Recency, Standby};
use varve_vfs::owner;

use super::exit::bad_feature;
use super::new_member::{Derived, ServerFlags, Typed, join};
use super::print::Format;
use crate::console::Console;
use crate::wal_reader::check_one_wal;

const NOT_FENCED: &str = "this does not stop the primary site. If it still runs, both clusters accept writes and grant the \
    same locks. Shut it down or cut off its clients before you move clients to the new cluster";

/// What to promote.
#[derive(Args, Debug)]
pub struct Promote {
    /// Data directory of a stopped learner or voter; never modified
    #[arg(value_name = "SOURCE")]
    source: PathBuf,
    /// WAL directory of that member [default: member/wal in SOURCE]
    #[arg(long, value_name = "DIR")]
    source_wal_dir: Option<PathBuf>,
    /// Data directory to create
    #[arg(long, value_name = "DIR", required_unless_present = "dry_run")]
    data_dir: Option<PathBuf>,
    /// Verify SOURCE and print how recent it is, without writing anything
    #[arg(long)]
    dry_run: bool,
    /// Leave out the newest entries if they are not known to be committed; this can lose acknowledged writes
    #[arg(long)]
    committed_only: bool,
    /// Amount to add to the revision; must exceed the number of revisions that SOURCE has missed
    #[arg(long, value_name = "N", default_value_t = PromoteOptions::default().revision_bump)]
    bump_revision: i64,
    /// Name of the new member [default: the name in SOURCE]
    #[arg(long)]
    name: Option<String>,
    /// Peer URLs of the new member [default: the URLs in SOURCE]
    #[arg(long, value_name = "URL,...")]
    initial_advertise_peer_urls: Option<String>,
    #[command(flatten)]
    server: ServerFlags,
}

impl Promote {
    fn derive(&self, name: Option<&str>, peer_urls: Option<&str>) -> Result<Derived> {
        self.server.derive(&Typed {
            texts: vec![("name", name), ("initial-advertise-peer-urls", peer_urls)],
            data_dir: self.data_dir.as_deref(),
            wal_dir: None,
        })
    }
}

pub(super) fn run(
    args: &Promote,
    format: Format,
    timeout: Duration,
    console: &mut Console<'_>,
) -> Result<()> {
    if matches!(format, Format::Fields | Format::Table) {
        return Err(bad_feature(
            "promote supports the output formats simple and json",
        ));
    }
    let mut options = PromoteOptions::default();
    options.name.clone_from(&args.name);
    options
        .peer_urls
        .clone_from(&args.initial_advertise_peer_urls);
    let derive = || {
        args.derive(
            args.name.as_deref(),
            args.initial_advertise_peer_urls.as_deref(),
        )
    };
    let derived = args.server.are_given().then(derive).transpose()?;
    if let Some(derived) = &derived {
        options.name = Some(derived.member.name.clone());
        options.peer_urls = Some(join(&derived.member.peer_urls));
    }
    (options.revision_bump, options.committed_only) = (args.bump_revision, args.committed_only);
    let located = locate(&args.source)?;
    check_one_wal(&located, args.source_wal_dir.as_deref())?;
    let source = DataDir::new(located.require_data_dir()?, args.source_wal_dir.as_deref());
    let wal_dir = &source.wal;
    let lock_wait = if timeout.is_zero() {
        Duration::MAX
    } else {
        timeout
    };
    let failed = |error| with_advice(args, &error);

    let standby = Standby::open(
        &owner::preserving_fs(),
        &source.root,
        Some(wal_dir),
        lock_wait,
    )
    .map_err(failed)?;
    let modified = last_modified(wal_dir)
        .with_context(|| format!("failed to read the timestamps in {}", wal_dir.display()))?;
    let (recency, promoted) = if let Some(output) = args.data_dir.as_ref().filter(|_| !args.dry_run)
    {
        check_separate(
            output,
            [&source.root, &source.member(), &source.snap, wal_dir],
        )?;
        let mut nonce = [0; 8];
        aws_lc_rs::rand::fill(&mut nonce)
            .map_err(|_| anyhow!("failed to generate a random cluster ID"))?;
        let (mut progress, mut shown) = (console.progress(standby.size_bytes()), 0);
        let mut advance = |copied| progress.advance(copied - std::mem::replace(&mut shown, copied));
        let promoted = standby
            .promote(output, &options, u64::from_le_bytes(nonce), &mut advance)
            .map_err(failed)?;
        (promoted.source.clone(), Some(promoted))
    } else {
        (standby.inspect(&options).map_err(failed)?, None)
    };

    if matches!(format, Format::Json) {
        print_json(&recency, &modified, promoted.as_ref(), console)?;
    } else {
        print_text(&recency, &modified, promoted.as_ref(), console)?;
    }
    for warning in &recency.warnings {
        console.warn(warning)?;
    }
    if let Some(promoted) = promoted {
        if promoted.already_existed {
            console.note(&"an earlier run has completed this promotion; nothing was changed")?;
        }
        console.warn(&NOT_FENCED)?;
        let peer_urls = promoted.peer_urls.join(",");
        let derived =
            derived.map_or_else(|| args.derive(Some(&promoted.name), Some(&peer_urls)), Ok)?;
        let member = &derived.member;
        if let Some(wal_dir) = &member.wal_dir {
            console.note(&format_args!(
                "the member's WAL directory, {}, must be empty when it starts",
                wal_dir.display()
            ))?;
        }
        derived.report(
            &InitialCluster::single(&member.name, &member.peer_urls),
            console,
        )?;
    }
    Ok(())
}

fn with_advice(args: &Promote, error: &StartError) -> anyhow::Error {
    let failure = format!("failed to promote {}: {error}", args.source.display());
    if !error.is_database_damage() && !error.is_log_damage() {
        return anyhow!(failure);
    }
    // Only the server knows all of a member's settings, so this names no recovery command.
    let advice = advice::BROKEN_FILES.for_member(&Subject::default());
    anyhow!("{failure}. {advice}")
}

/// Fails if creating `output` would change one of the input directories, also through a symbolic link.
fn check_separate(output: &Path, inputs: [&Path; 4]) -> Result<()> {
    let mut resolved = PathBuf::new();
    for part in std::path::absolute(output)?.components() {
        resolved.push(part);
        match resolved.canonicalize() {
            Ok(canonical) => resolved = canonical,
            Err(error) if part == Component::ParentDir => {
                bail!("failed to access {}: {error}", resolved.display())
            }
            Err(_) => {}
        }
    }
    for input in inputs {
        let input = input
            .canonicalize()
            .with_context(|| format!("failed to access {}", input.display()))?;
        ensure!(
            !resolved.starts_with(&input) && !input.starts_with(&resolved),
            "--data-dir {} overlaps the source {}; choose a separate directory",
            output.display(),
            input.display()
        );
    }
    Ok(())
}

/// Raft entries have no timestamps, so this is only an upper bound on the time of the last one.
fn last_modified(wal_dir: &Path) -> Result<String> {
    let mut newest = UNIX_EPOCH;
    for entry in std::fs::read_dir(wal_dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "wal") {
            newest = newest.max(path.metadata()?.modified()?);
        }
    }
    Ok(format_time(
        newest.duration_since(UNIX_EPOCH)?.as_millis().try_into()?,
    ))
}

fn print_text(
    source: &Recency,
    modified: &str,
    promoted: Option<&Promoted>,
    console: &mut Console<'_>,
) -> Result<()> {
    let out = &mut console.out;
    writeln!(
        out,
        "Source:           member {:x} of cluster {:x}",
        source.member_id, source.cluster_id
    )?;
    writeln!(
        out,
        "Last entry:       term {}, index {}, revision {}",
        source.term, source.index, source.revision
    )?;
    writeln!(
        out,
        "Known committed:  index {}, revision {}",
        source.committed_index, source.committed_revision
    )?;
    writeln!(
        out,
        "WAL modified:     {modified} (its entries are no newer, and can be older)"
    )?;
    if let Some(new) = promoted {
        writeln!(
            out,
            "New cluster:      {:x} at revision {}",
            new.cluster_id, new.revision
        )?;
        writeln!(
            out,
            "New member:       {:x}, named {}, at {}",
            new.member_id,
            varve_syntax::escape(&new.name),
            varve_syntax::escape(&new.peer_urls.join(","))
        )?;
    }
    Ok(())
}

fn print_json(
    source: &Recency,
    modified: &str,
    promoted: Option<&Promoted>,
    console: &mut Console<'_>,
) -> Result<()> {
    let hex = |id: u64| format!("{id:x}");
    let promoted = promoted.map(|new| {
        json!({
            "cluster_id": hex(new.cluster_id),
            "member_id": hex(new.member_id),
            "name": new.name,
            "peer_urls": new.peer_urls,
            "revision": new.revision,
            "already_existed": new.already_existed,
        })
    });
    let report = json!({
        "source": {
            "cluster_id": hex(source.cluster_id),
            "member_id": hex(source.member_id),
            "term": source.term,
            "index": source.index,
            "revision": source.revision,
            "committed_index": source.committed_index,
            "committed_revision": source.committed_revision,
            "wal_modified": modified,
        },
        "promoted": promoted,
        "warnings": source.warnings,
    });
    Ok(writeln!(console.out, "{report}")?)
}
