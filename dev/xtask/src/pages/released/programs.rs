//! Finds the programs that a release shows to its users.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::pages::blocks::blocks;
use crate::pages::server::DOCUMENTED_ENDPOINT;

/// These directories promise nothing.
const INTERNAL: [&str; 4] = ["internal/", "dev/", "benches/", "docs/adr/"];
/// These examples need certificates, peers or a terminal, so they are only built.
const INTERACTIVE: [&str; 2] = [
    "raftnode/examples/replicated_map.rs",
    "server/examples/db_to_cluster.rs",
];
/// What `writing-an-engine.md` leaves out of its fragment.
const ENGINE_PRELUDE: &str = "#[path = \"../backend/examples/redb_engine/engine.rs\"]\nmod engine;\n\
    use engine::RedbEngine;\nuse varve_server::Server;\n";

pub(super) struct Program {
    /// An example's file, or a page and the line of its code block.
    pub(super) name: String,
    /// Where the source goes. Examples keep their paths, because they include each other's modules.
    pub(super) path: String,
    pub(super) source: String,
    /// False for a module of an example.
    pub(super) is_binary: bool,
    /// Its arguments, if it can run alone.
    pub(super) args: Option<Vec<&'static str>>,
}

impl Program {
    pub(super) fn binary(&self) -> String {
        format!("released-{}", slug(&self.name))
    }
}

fn slug(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "-")
        .to_lowercase()
}

fn git(root: &Path, args: &[&str]) -> Result<String> {
    let output = Command::new("git").args(args).current_dir(root).output();
    let output = output.context("failed to run git")?;
    ensure!(
        output.status.success(),
        "git {args:?} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

pub(super) fn show(root: &Path, commit: &str, file: &str) -> Result<String> {
    git(root, &["show", &format!("{commit}:{file}")])
}

pub(super) fn collect(root: &Path, commit: &str) -> Result<Vec<Program>> {
    let files = git(root, &["ls-tree", "-r", "--name-only", commit])?;
    let is_public = |file: &&str| !INTERNAL.iter().any(|it| file.starts_with(it));
    let mut programs = Vec::new();
    for file in files.lines().filter(is_public) {
        match Path::new(file).extension().and_then(|it| it.to_str()) {
            Some("rs") if file.contains("/examples/") => {
                programs.push(example(file, show(root, commit, file)?));
            }
            Some("md") => programs.extend(of_page(file, &show(root, commit, file)?)),
            _ => {}
        }
    }
    ensure!(!programs.is_empty(), "{commit} has no programs");
    Ok(programs)
}

fn example(file: &str, source: String) -> Program {
    let is_binary = source.contains("fn main()");
    let args = match file {
        // Its default is 1 GiB.
        "backend-btree/examples/reclaim.rs" => vec!["8"],
        _ if file.starts_with("client/") => vec![DOCUMENTED_ENDPOINT],
        _ => Vec::new(),
    };
    Program {
        name: file.to_owned(),
        path: file.to_owned(),
        source,
        is_binary,
        args: (is_binary && !INTERACTIVE.contains(&file)).then_some(args),
    }
}

/// A block without `main` becomes the body of a function, and is only built.
fn of_page(page: &str, text: &str) -> Vec<Program> {
    let rust = blocks(text)
        .into_iter()
        .filter(|block| block.info.starts_with("rust"));
    rust.map(|block| {
        // rustdoc hides these lines from readers.
        let lines = block.text.lines().map(|line| line.strip_prefix("# ").unwrap_or(line));
        let mut source: String = lines.flat_map(|line| [line, "\n"]).collect();
        let has_main = source.contains("fn main()");
        if !has_main {
            let prelude = if source.contains("RedbEngine") { ENGINE_PRELUDE } else { "" };
            source = format!(
                "{prelude}async fn fragment() -> Result<(), Box<dyn std::error::Error>> {{\n{source}Ok(())\n}}\n\
                 fn main() {{}}\n"
            );
        }
        let name = format!("{page}:{}", block.line);
        Program {
            path: format!("pages/{}.rs", slug(&name)),
            name,
            source,
            is_binary: true,
            args: has_main.then(Vec::new),
        }
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rust_block_is_a_program() {
        let page =
            "```rust,no_run\n# use a::b;\nfn main() {}\n```\n```sh\nls\n```\n```rust\nb()?;\n```\n";
        let [whole, fragment] = &of_page("a.md", page)[..] else {
            panic!("expected two programs");
        };
        assert_eq!(
            (&*whole.name, &*whole.source),
            ("a.md:1", "use a::b;\nfn main() {}\n")
        );
        assert_eq!(
            (whole.args.is_some(), fragment.args.is_some()),
            (true, false)
        );
        assert!(fragment.source.contains("{\nb()?;\nOk(())\n}"));
    }
}
