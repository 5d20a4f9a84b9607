//! Files that import each other, directly or around several corners.
//!
//! Who changes one file of a circle has to know all of them. What both sides need goes into a file of its own.
//! Only `crate::` and `super::` paths count: a module and the files in its folder are one thing, and it may use
//! what it declares. A name that a module re-exports counts as one of the file that defines it.
//!
//! A circle can also lead through different files of a folder. Sibling modules are therefore compared too, each with
//! all the files in its folder.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::Breach;

/// Files by what they import, as paths from the workspace root.
type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Circles of sibling modules that are still to be broken: their folder, and their names. Do not add any.
const KNOWN: [(&str, &[&str]); 9] = [
    ("backend-btree/src", &["checksums", "out", "page", "slack"]),
    ("backend-lsm/src", &["engine", "keeper"]),
    ("client/src", &["client", "concurrency", "lock_keys"]),
    ("client/src", &["config", "error", "rpc"]),
    (
        "mvcc/src",
        &[
            "background",
            "checkpoint",
            "compact",
            "core",
            "restore",
            "stats",
            "store",
            "watch",
            "write",
        ],
    ),
    ("mvcc/src", &["error", "revision"]),
    ("mvcc/src", &["index", "range"]),
    (
        "raft/src",
        &[
            "confchange",
            "describe",
            "error",
            "message",
            "ready",
            "storage",
        ],
    ),
    ("tools/src/ctl", &["line", "output"]),
];

/// Whether a file takes part.
pub(super) fn covers(file: &str) -> bool {
    let Some((_, path)) = file.split_once("/src/") else {
        return false;
    };
    let is_test = path.ends_with("tests.rs") || path.contains("tests/");
    let is_source = Path::new(path)
        .extension()
        .is_some_and(|extension| extension == "rs");
    is_source && !is_test
}

/// `sources` are files that [`covers`] covers, with their text.
pub(super) fn check(sources: &[(String, String)]) -> Vec<Breach> {
    let sources: Vec<(&str, String)> = sources
        .iter()
        .map(|(file, text)| (&**file, production_code(text)))
        .collect();
    let files = sources
        .iter()
        .map(|(file, code)| (*file, re_exports(code)))
        .collect();
    let files = Files(files);
    let graph: Graph<'_> = sources
        .iter()
        .map(|(file, code)| (*file, files.imports(file, code)))
        .collect();
    let of_files = circles(&graph);
    let mut breaches = Vec::new();
    for circle in &of_files {
        let what = format!("these files import each other: {}", circle.join(", "));
        breaches.push(Breach::new(circle[0], 0, what));
    }
    let is_reported = |module: &&str| of_files.iter().flatten().any(|file| is_in(file, module));
    for circle in circles(&between_siblings(&graph)) {
        if !is_known(&circle) && !circle.iter().all(is_reported) {
            let what = format!("these modules import each other: {}", circle.join(", "));
            breaches.push(Breach::new(&format!("{}.rs", circle[0]), 0, what));
        }
    }
    breaches
}

/// The groups in which each node reaches all the others.
fn circles<'a>(graph: &Graph<'a>) -> BTreeSet<Vec<&'a str>> {
    let reached: Graph<'a> = graph
        .keys()
        .map(|file| (*file, reach(graph, file)))
        .collect();
    let circle = |(file, others): (&&str, &BTreeSet<&'a str>)| -> Vec<_> {
        let others = others.iter().copied();
        others
            .filter(|other| reached[other].contains(file))
            .collect()
    };
    let circles = reached.iter().map(circle);
    circles.filter(|circle| !circle.is_empty()).collect()
}

/// Turns each import into one between the two sibling modules that contain its files.
fn between_siblings<'a>(files: &Graph<'a>) -> Graph<'a> {
    let mut graph = Graph::new();
    for (file, imports) in files {
        for import in imports.iter().filter(|it| !it.ends_with("/src/lib.rs")) {
            let mut pairs = modules(file).zip(modules(import));
            if let Some((from, to)) = pairs.find(|(from, to)| from != to) {
                graph.entry(from).or_default().insert(to);
                graph.entry(to).or_default();
            }
        }
    }
    graph
}

/// The paths of the folders that lead to a file, and its own without the extension.
fn modules(file: &str) -> impl Iterator<Item = &str> {
    let folders = file.match_indices('/').map(|(at, _)| &file[..at]);
    folders.chain(file.strip_suffix(".rs"))
}

fn is_in(file: &str, module: &str) -> bool {
    modules(file).any(|it| it == module)
}

fn is_known(circle: &[&str]) -> bool {
    KNOWN.iter().any(|(folder, names)| {
        let mut modules = circle.iter().map(|module| module.rsplit_once('/'));
        modules
            .all(|it| it.is_some_and(|(parent, name)| parent == *folder && names.contains(&name)))
    })
}

/// Every file that is imported by `from`, by what that imports, and so on.
fn reach<'a>(graph: &Graph<'a>, from: &str) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    let mut next = vec![from];
    while let Some(file) = next.pop() {
        for import in &graph[file] {
            if reached.insert(*import) {
                next.push(import);
            }
        }
    }
    reached
}

/// The text without its comments and inline tests, in which `super` is the file itself.
fn production_code(text: &str) -> String {
    text.lines()
        .take_while(|line| *line != "mod tests {")
        .filter(|line| !line.trim_start().starts_with("//"))
        .flat_map(|line| [line, "\n"])
        .collect()
}

/// The paths that a module re-exports, as it writes them.
fn re_exports(code: &str) -> Vec<Vec<&str>> {
    let mut paths = Vec::new();
    for (at, _) in code.match_indices("\npub") {
        let item = &code[at + 1..];
        let Some((visibility, tree)) = item.split_once(" use ") else {
            continue;
        };
        if matches!(visibility, "pub" | "pub(crate)" | "pub(super)") {
            collect(tree, &mut Vec::new(), &mut paths);
        }
    }
    paths
}

/// All files, with what each re-exports.
struct Files<'a>(BTreeMap<&'a str, Vec<Vec<&'a str>>>);

impl<'a> Files<'a> {
    /// The files that a file imports from.
    fn imports(&self, file: &str, code: &str) -> BTreeSet<&'a str> {
        let Some((krate, path)) = file.split_once("/src/") else {
            return BTreeSet::new();
        };
        let mut parent: Vec<&str> = path.split('/').collect();
        parent.pop();
        let mut paths = Vec::new();
        for (at, root) in code.match_indices("crate::") {
            collect(&code[at + root.len()..], &mut Vec::new(), &mut paths);
        }
        let up = "super::";
        for (at, _) in code.match_indices(up) {
            if code[..at].ends_with(up) {
                continue;
            }
            let (mut path, mut tree) = (parent.clone(), &code[at + up.len()..]);
            while let Some(rest) = tree.strip_prefix(up) {
                path.pop();
                tree = rest;
            }
            collect(tree, &mut path, &mut paths);
        }
        paths
            .iter()
            .filter_map(|path| self.find(krate, path))
            .filter(|import| *import != file)
            .collect()
    }

    /// The file that a path from the root of a crate leads to, past the modules that re-export its name.
    fn find(&self, krate: &str, path: &[&str]) -> Option<&'a str> {
        for depth in (0..=path.len()).rev() {
            let (module, rest) = path.split_at(depth);
            let Some((file, re_exports)) = self.module(krate, module) else {
                continue;
            };
            let origin = re_exports
                .iter()
                .filter(|path| path.last() == rest.first())
                .map(|path| [module, path].concat())
                .find(|path| self.module(krate, &path[..=depth]).is_some());
            return match origin {
                Some(path) if path.len() > depth + 1 => self.find(krate, &path),
                _ => Some(file),
            };
        }
        None
    }

    /// The file of a module, and what it re-exports.
    fn module(&self, krate: &str, path: &[&str]) -> Option<(&'a str, &[Vec<&'a str>])> {
        let path = match path {
            [] => "lib".to_owned(),
            path => path.join("/"),
        };
        let found = self.0.get_key_value(&*format!("{krate}/src/{path}.rs"));
        found.map(|(file, re_exports)| (*file, &**re_exports))
    }
}

/// The paths that a path or a tree of paths at the beginning of `text` stands for. Returns the rest.
fn collect<'t>(text: &'t str, path: &mut Vec<&'t str>, paths: &mut Vec<Vec<&'t str>>) -> &'t str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            let depth = path.len();
            rest = collect(rest, path, paths).trim_start();
            path.truncate(depth);
            match rest.strip_prefix(',') {
                Some(more) => rest = more,
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let end = text
        .find(|c: char| !c.is_alphanumeric() && c != '_')
        .unwrap_or(text.len());
    let (name, rest) = text.split_at(end);
    path.push(name);
    if let Some(rest) = rest.strip_prefix("::") {
        return collect(rest, path, paths);
    }
    paths.push(path.clone());
    // `name as other`
    let renamed = rest.strip_prefix(" as ").map(str::trim_start);
    renamed.map_or(rest, |rest| {
        rest.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_')
    })
}
