//! Finds the authors of revisions in the audit log's files.
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::Path;

use serde::Deserialize;
use varve_diagnosis::reports::Author;
use varve_telemetry::logging::RotatingFile;

/// A longer line is read in pieces, none of which parses.
const MAX_LINE_BYTES: u64 = 16 << 20;

#[derive(Deserialize)]
struct Line {
    time: String,
    #[serde(flatten)]
    author: Author,
}

/// Returns the newest record of each revision that has one, with its Unix time in milliseconds.
pub(crate) fn search(
    path: &Path,
    revisions: &BTreeSet<i64>,
) -> io::Result<BTreeMap<i64, (u64, Author)>> {
    let mut found = BTreeMap::new();
    let mut line = Vec::new();
    for path in std::iter::once(path.to_path_buf()).chain(RotatingFile::rotated(path)?) {
        // A rotation may have removed it, and a pipe or a terminal cannot be searched.
        if found.len() == revisions.len() || !path.is_file() {
            continue;
        }
        let mut reader = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => BufReader::with_capacity(1 << 16, file?),
        };
        let mut in_file = BTreeMap::new();
        while (&mut reader)
            .take(MAX_LINE_BYTES)
            .read_until(b'\n', &mut line)?
            > 0
        {
            if let Some(revision) = revision(&line).filter(|revision| revisions.contains(revision))
                && let Ok(Line { time, author }) = serde_json::from_slice(&line)
                && let Ok(time) = chrono::DateTime::parse_from_rfc3339(&time)
            {
                in_file.insert(revision, (time.timestamp_millis().unsigned_abs(), author));
            }
            line.clear();
        }
        in_file.append(&mut found);
        found = in_file;
    }
    Ok(found)
}

/// Reads the second field without parsing the line.
fn revision(line: &[u8]) -> Option<i64> {
    let digits = line
        .split(|byte| *byte == b',')
        .nth(1)?
        .strip_prefix(br#""revision":"#)?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}
