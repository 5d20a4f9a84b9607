//! Where the parts of a member's data are, and which segments of its log make one log.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use prost::Message as _;
use varve_proto::raftpb::Entry;
use varve_proto::walpb::Snapshot;
use varve_state::directory::locate::{Kind, Located, locate};
use varve_state::layout::{MEMBER, SNAP, WAL};
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::{DynFs, RealFs};
use varve_wal::{ReadOnly, RecordKind, SegmentName, Wal};

use crate::console::Console;

/// What looks like a segment but for its name.
const EXTENSION: &str = ".wal";

/// How often a log that is being written is looked at again.
const ATTEMPTS: usize = 3;

/// Fails if the operand is a WAL and the flag `wal_dir` names another, because one of them would be ignored.
pub(crate) fn check_one_wal(operand: &Located, wal_dir: Option<&Path>) -> Result<()> {
    let path = &operand.path;
    if matches!(operand.kind, Kind::WalDir | Kind::WalSegment)
        && wal_dir.is_some_and(|dir| dir.canonicalize().ok() != path.canonicalize().ok())
    {
        bail!(
            "{} is a WAL, but a flag also names one; pass only one of them, or a data directory",
            path.display()
        );
    }
    Ok(())
}

/// A member's directories.
#[derive(Debug)]
pub struct Place {
    /// Shows the segments up to what is missing.
    pub(crate) fs: DynFs,
    pub(crate) wal: PathBuf,
    /// The segments to read, oldest first, if files were given instead of a directory.
    pub(crate) files: Vec<PathBuf>,
    /// The directory of the member's database, if it is known.
    pub(crate) database: Option<PathBuf>,
    /// Unknown when only the log's directory was given.
    pub(crate) snap: Option<PathBuf>,
    /// Why the log cannot go on after the last segment shown.
    pub(crate) missing: Option<String>,
    /// What is unusual, but not wrong.
    notes: Vec<String>,
}

impl Place {
    /// Lists the directory. With a gap in the sequence of segments, what stands after it counts if a
    /// member could start from there: then a crash interrupted the removal of old segments. If not,
    /// segments are missing, and what stands before the gap is all that is good.
    pub fn find(paths: &[PathBuf], wal_dir: Option<&Path>) -> Result<Self> {
        let mut place = Self::locate(paths, wal_dir)?;
        if !place.files.is_empty() {
            return Ok(place);
        }
        let mut listed = place.list()?;
        for _ in 1..ATTEMPTS {
            if gaps(&listed.segments).next().is_none() {
                break;
            }
            // Segments may be going while they are listed.
            listed = place.list()?;
        }
        for name in &listed.others {
            let note = format!(
                "{} is not a valid WAL segment name",
                place.wal.join(name).display()
            );
            place.notes.push(note);
        }
        let segments = &listed.segments;
        if let Some(oldest) = segments.first().filter(|oldest| oldest.sequence > 0)
            && gaps(segments).next().is_none()
            && !place.can_start_from(*oldest)
        {
            let oldest = oldest.path_in(&place.wal);
            place.missing = Some(format!(
                "WAL segments before {} are missing and no snapshot covers them",
                oldest.display()
            ));
        }
        let (first, last) = (gaps(segments).next(), gaps(segments).last());
        if let (Some((before, after)), Some((_, newest))) = (first, last) {
            let path = |segment: SegmentName| segment.path_in(&place.wal);
            if place.can_start_from(newest) {
                let newest = path(newest);
                let note = format!("WAL segments before {} are obsolete", newest.display());
                place.notes.push(note);
            } else {
                place.missing = Some(gap(&path(before), &path(after)));
                let fs = ReadOnlyFs::new(RealFs::shared());
                place.fs = fs.without_segments_from(after.sequence).shared();
            }
        }
        Ok(place)
    }

    pub(crate) fn print_notes(&self, console: &mut Console<'_>) -> Result<()> {
        self.notes.iter().try_for_each(|note| console.note(note))
    }

    /// Identifies the paths. With `wal_dir`, `paths` can only have the data directory.
    fn locate(paths: &[PathBuf], wal_dir: Option<&Path>) -> Result<Self> {
        ensure!(
            wal_dir.is_none() || paths.len() < 2,
            "expected one data directory with a WAL directory, found {} paths",
            paths.len()
        );
        let mut place = Self {
            fs: ReadOnlyFs::real(),
            wal: PathBuf::new(),
            files: Vec::new(),
            database: None,
            snap: None,
            missing: None,
            notes: Vec::new(),
        };
        let given = wal_dir.map_or_else(|| paths.to_vec(), |dir| vec![dir.to_owned()]);
        for path in &given {
            let is_named = file_name(path).contains(EXTENSION);
            place.wal = wal_dir.map_or_else(|| path.join(MEMBER).join(WAL), Path::to_owned);
            let found = match locate(path) {
                // Listing the directory reports the error.
                Err(_) if given.len() == 1 && !is_named => continue,
                found => found?,
            };
            match found.kind {
                Kind::WalSegment => place.files.push(path.clone()),
                Kind::Empty | Kind::Unknown if is_named => place.files.push(path.clone()),
                Kind::DataDir | Kind::MemberDir | Kind::WalDir | Kind::SnapDir | Kind::OtherDir
                    if given.len() == 1 =>
                {
                    let has_segments = place.list().is_ok_and(|it| !it.segments.is_empty());
                    if let Some(wal) = found.wal.filter(|_| !has_segments) {
                        place.wal = wal;
                    }
                }
                _ if given.len() > 1 => return Err(found.unexpected("a WAL segment").into()),
                _ => return Err(found.unexpected("a WAL segment or a data directory").into()),
            }
            place.database = found.snap;
        }
        if let Some(path) = paths.first().filter(|path| !place.files.contains(path)) {
            let found = locate(path);
            match &found {
                Ok(found) => check_one_wal(found, wal_dir)?,
                // This may be a typo, but a separate WAL can also outlive its data directory.
                Err(error) if wal_dir.is_some() => place.notes.push(format!(
                    "{error}; the WAL is read without the member's database and Raft snapshots"
                )),
                Err(_) => {}
            }
            place.snap = match found {
                Ok(found) if found.kind != Kind::OtherDir => found.snap,
                _ => Some(path.join(MEMBER).join(SNAP)),
            };
            place.database.clone_from(&place.snap);
        }
        place.sort_files();
        Ok(place)
    }

    /// Renamed segments are ordered by their first entry.
    fn sort_files(&mut self) {
        let name = |path: &PathBuf| SegmentName::parse(&file_name(path));
        let first_index = |path: &PathBuf| {
            let records = Wal::open_segment_read_only(&self.fs, path).ok()?.records();
            let mut records = records.ok()?.map_while(Result::ok);
            let first = records.find(|record| record.kind == RecordKind::Entry)?;
            Some(Entry::decode(first.data).ok()?.index)
        };
        if self.files.iter().all(|path| name(path).is_some()) {
            self.files.sort_by_key(name);
        } else {
            (self.files).sort_by_cached_key(|path| first_index(path).unwrap_or(u64::MAX));
        }
        self.files.dedup();
    }

    fn list(&self) -> Result<Listed> {
        let names = self.fs.read_dir(&self.wal);
        let names =
            names.with_context(|| format!("failed to read the WAL in {}", self.wal.display()))?;
        let mut listed = Listed::default();
        for name in names {
            match SegmentName::parse(&name) {
                Some(segment) => listed.segments.push(segment),
                None if name.ends_with(EXTENSION) => listed.others.push(name),
                None => {}
            }
        }
        listed.segments.sort_unstable();
        Ok(listed)
    }

    /// Whether the log has the record of a snapshot that needs no segment before this one.
    fn can_start_from(&self, segment: SegmentName) -> bool {
        let known = self.known_snapshots();
        known.iter().flatten().any(|s| s.index >= segment.index)
    }

    /// The snapshots a start may use, oldest first; none when the log is damaged.
    pub(crate) fn known_snapshots(&self) -> Option<Vec<Snapshot>> {
        if !self.files.is_empty() {
            return None;
        }
        // What is being written may look damaged.
        (0..ATTEMPTS).find_map(|_| Wal::valid_snapshot_entries(&self.fs, &self.wal).ok())
    }

    /// Opens what is needed for the entries above `after`, or all there is when that was purged.
    pub(crate) fn open_after(&self, after: u64) -> varve_wal::Result<Vec<ReadOnly>> {
        if !self.files.is_empty() {
            return self.open_all();
        }
        let start = Snapshot {
            index: after,
            term: 0,
            conf_state: None,
        };
        match Wal::open_read_only(&self.fs, &self.wal, &start) {
            Err(varve_wal::Error::NoSegment { .. }) => self.open_all(),
            other => Ok(vec![other?]),
        }
    }

    /// Opens all that is left of the log.
    pub(crate) fn open_all(&self) -> varve_wal::Result<Vec<ReadOnly>> {
        if self.files.is_empty() {
            return Ok(vec![Wal::open_all_read_only(&self.fs, &self.wal)?]);
        }
        let open = |path: &PathBuf| Wal::open_segment_read_only(&self.fs, path);
        self.files.iter().map(open).collect()
    }
}

/// The names in a log's directory.
#[derive(Debug, Default)]
struct Listed {
    segments: Vec<SegmentName>,
    /// Files with a segment's extension.
    others: Vec<String>,
}

/// Neighbours whose sequences are not.
fn gaps(segments: &[SegmentName]) -> impl Iterator<Item = (SegmentName, SegmentName)> {
    segments.windows(2).filter_map(|pair| match pair {
        [a, b] if a.sequence.checked_add(1) != Some(b.sequence) => Some((*a, *b)),
        _ => None,
    })
}

/// Describes a gap in the sequence of segments.
pub(crate) fn gap(before: &Path, after: &Path) -> String {
    format!(
        "WAL segments are missing between {} and {}",
        before.display(),
        file_name(after)
    )
}

/// The last part of a path, for output that has named the directory already.
pub(crate) fn file_name(path: &Path) -> String {
    path.file_name()
        .map_or_else(String::new, |name| name.to_string_lossy().into_owned())
}
