//! Reads a source that is an archive.
use varve_archive::{Archive, Chain, Position, Repository, Target};

use super::{Failure, Request, Source};

/// The history that an archive would restore.
#[derive(Debug)]
pub(in crate::recover) struct Archived {
    archive: Archive,
    pub(in crate::recover) chain: Chain,
    /// The last entry that can be reached. It is unknown for a rewind to a revision.
    pub(in crate::recover) position: Position,
}

/// The cluster IDs and the highest revision in an archive.
#[derive(Debug, Default)]
pub(in crate::recover) struct Histories {
    pub(in crate::recover) current: Vec<u64>,
    pub(in crate::recover) superseded: Vec<u64>,
    pub(in crate::recover) revision: i64,
}

impl Source {
    pub(super) fn read_archive(&mut self, request: &Request, url: &str) -> Result<(), Failure> {
        let archive = Archive::read(Repository::for_reading(url)?.with_keys(request.keys.clone()))?;
        let (all, histories) = (
            archive.histories(),
            self.histories.insert(Histories::default()),
        );
        let parse = |id: &Option<String>| u64::from_str_radix(id.as_deref()?, 16).ok();
        for history in &all {
            let ids = match history.superseded_by {
                Some(_) => &mut histories.superseded,
                None => &mut histories.current,
            };
            ids.extend(parse(&history.cluster_id));
            histories.revision = histories.revision.max(history.latest.revision);
        }
        if all.is_empty() {
            return Ok(());
        }
        archive.check_keys()?;
        let mut chain = match archive.plan(request.target, request.timeline.as_deref()) {
            Err(error @ varve_archive::ArchiveError::TooEarly { .. })
                if !request.wants_archive() =>
            {
                self.findings.push(error.to_string());
                self.damage = Some("has no base to restore");
                return Ok(());
            }
            planned => planned?,
        };
        let history = chain.history();
        self.cluster_id = parse(&history.cluster_id);
        self.loses_v2_keys = history.timelines.iter().any(|it| it.version == 1);
        (self.bytes, self.doubt) = (chain.base_bytes(), chain.doubt());
        let name = format!(
            "history {} of cluster {}",
            history.name,
            history.cluster_id.as_deref().unwrap_or("unknown")
        );
        let mut position = Position::default();
        if let Target::Revision(revision) = request.target {
            if !history
                .ranges
                .iter()
                .any(|it| (it.from.revision..=it.to.revision).contains(&revision))
            {
                return Err(format!("{name} cannot restore revision {revision}; `varveutl archive list` shows the recovery points").into());
            }
            position.revision = revision;
            self.findings.push(format!(
                "{name}: revision {revision} of {}",
                history.latest.revision
            ));
        } else {
            let mut time_ms = chain.base_moment().1;
            let mut read = || {
                while let Some(frame) = chain.next_frame()? {
                    time_ms = frame.time_ms;
                }
                chain.finish()
            };
            let gap = match read() {
                Err(error) if error.is_data_loss() && request.target == Target::Latest => {
                    Some(error)
                }
                read => read.map(|()| None)?,
            };
            position = chain.position();
            self.time = Some(varve_archive::format_time(
                time_ms.max(chain.idle_until_ms()),
            ));
            // Entries that the archiver read back from the WAL have no revision.
            let revision =
                (position.revision > 0).then(|| format!(", revision {}", position.revision));
            self.findings.push(format!(
                "{name}: term {}, index {}{}",
                position.term,
                position.index,
                revision.unwrap_or_default()
            ));
            self.damage = gap.as_ref().map(|_| "has a gap");
            self.findings.extend(gap.map(|error| {
                format!(
                    "the entries from there to index {} are lost: {error}",
                    history.latest.index
                )
            }));
        }
        self.archive = Some(Archived {
            archive,
            chain,
            position,
        });
        Ok(())
    }
}

impl Archived {
    /// A new chain that ends at `position`.
    pub(in crate::recover) fn restore(&self) -> Result<Chain, varve_archive::ArchiveError> {
        let target = match self.chain.target() {
            revision @ Target::Revision(_) => revision,
            _ => Target::Index(self.position.index),
        };
        self.archive.plan(target, Some(&self.chain.history().name))
    }
}
