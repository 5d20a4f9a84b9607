//! Finds the sources of a request, and decides which of them may supply data.
use std::path::Path;

use varve_vfs::{DynFs, parent_dir};
use varve_wal::outline::FIRST_TERM;

use super::source::Source;
use super::{Request, is_url};
use crate::directory::absolute;
use crate::evidence::Journal;
use crate::layout::DataDir;

/// Reads each source once. The member's own directory comes first.
pub(super) fn sources(request: &Request) -> Vec<Source> {
    let mut sources = vec![Source::of_member(request)];
    let is_own_wal = |name: &str| is_same(&request.dir.wal.to_string_lossy(), name);
    let add = |sources: &mut Vec<Source>, name: &String| {
        if !is_own_wal(name) && !sources.iter().any(|known| is_same(&known.name, name)) {
            sources.push(Source::named(request, name));
        }
    };
    let named = request.archive.iter().chain(&request.sources);
    for name in named.chain(&request.only) {
        add(&mut sources, name);
    }
    let moved = Moved::find(request, &sources);
    for name in moved.own.iter().chain(&moved.copied) {
        add(&mut sources, name);
    }
    // A snapshot as an argument is the base of a rewind.
    let has_snapshot = sources.iter().any(|it| it.is_snapshot);
    let wants_archive = request.wants_archive() || request.is_rewind() && !has_snapshot;
    for (at, source) in sources.iter_mut().enumerate() {
        if source.is_unrecognized && moved.copied.iter().any(|it| is_child(it, &source.name)) {
            *source = Source::empty(source.name.clone());
        }
        source.is_own = at == 0 || moved.own.iter().any(|name| is_same(&source.name, name));
        // Naming a follower's directory names the files that were moved within it.
        let is_named = |name: &String| {
            is_same(&source.name, name)
                || moved.contains(&source.name) && is_child(&source.name, name)
                || at == 0 && is_own_wal(name)
        };
        source.is_allowed = if request.only.is_empty() {
            !request.is_rewind() || is_url(&source.name) == wants_archive
        } else {
            request.only.iter().any(is_named)
        };
    }
    for at in 0..sources.len() {
        if has_served(&sources[at], &sources) {
            sources[at].unserved = None;
        }
    }
    sources
}

/// The directories into which `--follow` has moved old files. A copy of a member yields the same sources as the member.
struct Moved {
    own: Vec<String>,
    copied: Vec<String>,
}

impl Moved {
    fn find(request: &Request, sources: &[Source]) -> Self {
        let mut own = moved_files(&request.fs, &request.dir, &[&request.dir.wal]);
        own.retain(|_| sources[0].database.is_none());
        let without_database = sources[1..]
            .iter()
            .filter(|it| it.database.is_none() && !is_url(&it.name));
        let copies: Vec<_> = without_database.map(|it| Path::new(&it.name)).collect();
        let of_copy = |root: &&Path| moved_files(&request.fs, &DataDir::new(root, None), &copies);
        let copied = copies.iter().flat_map(of_copy).collect();
        Self { own, copied }
    }

    fn contains(&self, name: &str) -> bool {
        (self.own.iter().chain(&self.copied)).any(|it| is_same(it, name))
    }
}

fn is_child(name: &str, parent: &str) -> bool {
    is_same(&parent_dir(name.as_ref()).to_string_lossy(), parent)
}

/// Whether two names lead to one source.
fn is_same(a: &str, b: &str) -> bool {
    let resolve = |name: &str| {
        let path = Path::new(name.strip_prefix("file://").unwrap_or(name));
        path.canonicalize().unwrap_or_else(|_| absolute(path))
    };
    resolve(a) == resolve(b)
}

/// If the member in `dir` is a follower that has not joined its cluster yet, the directories with its old files that still
/// exist. A separate WAL directory has its own, and may be any of `wals`.
fn moved_files(fs: &DynFs, dir: &DataDir, wals: &[&Path]) -> Vec<String> {
    // The member's source reports an unreadable journal.
    let Some(name) = Journal::read(fs, dir).ok().and_then(|it| it.moved_to) else {
        return Vec::new();
    };
    let parents = [&*dir.root].into_iter().chain(wals.iter().copied());
    (parents.map(|parent| parent.join(&name)))
        .filter(|path| fs.exists(path).unwrap_or(true))
        .map(|path| path.display().to_string())
        .collect()
}

/// Whether any source has an entry from a leader of the cluster that the recovery in `source` created.
fn has_served(source: &Source, sources: &[Source]) -> bool {
    source.unserved.as_ref().is_some_and(|recovery| {
        let is_of_cluster = |it: &&Source| it.is_of(recovery.provenance.cluster_id) == Some(true);
        let related = sources.iter().filter(is_of_cluster).chain([source]);
        related
            .flat_map(Source::ends)
            .any(|it| it.term > FIRST_TERM)
    })
}
