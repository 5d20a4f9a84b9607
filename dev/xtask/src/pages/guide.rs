//! The commands of the guide, run as printed.
//!
//! What a page marks, and how it is read:
//!
//! - `sh`: run. All blocks of a page are one session of bash, in a directory of its own. A command that fails ends it.
//! - `sh fails`: the same, but its last command has to fail.
//! - `sh maybe`: the same, but whether its last command fails depends on the machine.
//! - `sh installed`: run by `packaging/installed`, under systemd or Podman.
//! - `sh elsewhere`: not run. Its first line names what CI lacks.
//! - `text`: what the block before it prints. Its lines have to be there in this order; `...` stands for anything.
//!
//! `<!-- needs: etcd kubectl -->` names external programs that a page requires.
//!
//! Blocks between a line that starts with `<!-- CI only` and the line `-->` run too, but Markdown renderers hide them.
//! A page stages its faults there, because readers copy the visible commands during an outage.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use super::blocks::blocks;
use super::session::{self, Outcome, Step};

#[cfg(test)]
mod tests;

const PAGES: &str = "docs/guide/src";

const SKIP_REASON: &str = "# Not run in CI: needs ";

/// Marks a page that runs only if it is named, because its programs take minutes to build.
const LONG_RUN: &str = "<!-- long run -->";

/// Variables that name directories of programs: a genuine etcd, Kubernetes and kine.
const FURTHER_PROGRAMS: [&str; 3] = ["VARVE_ETCD_DIR", "VARVE_KUBERNETES", "VARVE_KINE"];

/// Variables that name one program. That API server takes precedence over the one in `VARVE_KUBERNETES`.
const SINGLE_PROGRAMS: [&str; 2] = ["VARVE_KUBERNETES_APISERVER", "VARVE_PROMETHEUS"];

/// The client ports of the servers and proxies that the pages start.
const CLIENT_PORTS: [u16; 4] = [2379, 2479, 2579, 23790];

/// Programs and arguments that stage a fault. A tested block may use them only if it is hidden.
const DESTRUCTIVE: [&str; 7] = [
    "rm",
    "dd",
    "truncate",
    "shred",
    "-KILL",
    "-STOP",
    "/dev/zero",
];

/// A page's commands would write to any other server that listens on one of its ports.
fn ensure_free(port: u16) -> Result<()> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .map(drop)
        .with_context(|| format!("failed to bind port {port}, which the guide's commands use"))
}

/// Runs the commands of all pages, or of those whose names contain `only`, which then are shown with their output.
pub(super) fn check(root: &Path, target: &Path, only: Option<&str>) -> Result<String> {
    CLIENT_PORTS.into_iter().try_for_each(ensure_free)?;
    let path = search_path(target)?;
    let began = Instant::now();
    let mut run = 0;

    for page in pages(&root.join(PAGES))? {
        let name = page
            .strip_prefix(root)
            .unwrap_or(&page)
            .display()
            .to_string();
        if only.is_some_and(|only| !name.contains(only)) {
            continue;
        }
        let text = fs::read_to_string(&page).with_context(|| format!("cannot read {name}"))?;
        let steps = steps(&text).with_context(|| name.clone())?;
        if steps.is_empty() {
            continue;
        }
        if only.is_none() && text.lines().any(|line| line == LONG_RUN) {
            ensure_named_in_ci(root, &page)?;
            continue;
        }
        if let Some(missing) = needs(&text).find(|program| !is_in(&path, program)) {
            bail!("{name} needs {missing}; CONTRIBUTING.md explains how to install it");
        }
        let output =
            session::run(&steps, &path, &root.join("packaging")).with_context(|| name.clone())?;
        if only.is_some() {
            println!("{output}");
        }
        run += 1;
    }
    ensure!(run > 0, "no page has commands");
    let seconds = began.elapsed().as_secs();
    Ok(format!(
        "the commands of {run} pages of the guide do what they say, in {seconds} s"
    ))
}

/// Otherwise no run would check a page that is marked for the long one.
fn ensure_named_in_ci(root: &Path, page: &Path) -> Result<()> {
    let stem = page.file_stem().unwrap_or_default().display();
    let script = fs::read_to_string(root.join(".ci/run")).context("failed to read .ci/run")?;
    let command = format!("xtask pages {stem}");
    ensure!(
        script.contains(&command),
        "no step of .ci/run has `{command}`"
    );
    Ok(())
}

/// Where the session looks for programs: what was built, what the environment names, then the system.
fn search_path(target: &Path) -> Result<OsString> {
    let single = SINGLE_PROGRAMS.iter().filter_map(std::env::var_os);
    let further = FURTHER_PROGRAMS.iter().filter_map(std::env::var_os);
    let system = std::env::var_os("PATH").unwrap_or_default();
    let all = [target.join("debug"), target.join("debug/examples")]
        .into_iter()
        .chain(single.filter_map(|file| Path::new(&file).parent().map(Path::to_path_buf)))
        .chain(further.map(PathBuf::from))
        .chain(std::env::split_paths(&system));
    std::env::join_paths(all).context("a directory's name has a colon")
}

fn is_in(path: &OsStr, program: &str) -> bool {
    std::env::split_paths(path).any(|directory| directory.join(program).is_file())
}

/// All Markdown files below a directory, in the order of their names.
fn pages(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let entries =
        fs::read_dir(directory).with_context(|| format!("cannot list {}", directory.display()))?;
    for entry in entries {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(pages(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// The programs that a page needs beside those of this repository.
fn needs(text: &str) -> impl Iterator<Item = &str> {
    let marks = text.lines().filter_map(|line| {
        line.strip_prefix("<!-- needs:")
            .and_then(|rest| rest.strip_suffix("-->"))
    });
    marks.flat_map(str::split_whitespace)
}

/// Whether a line is inside a `CI only` comment.
fn is_hidden(text: &str, line: usize) -> bool {
    text.lines().take(line).fold(false, |hidden, line| {
        (hidden || line.starts_with("<!-- CI only")) && !line.contains("-->")
    })
}

fn stages_a_fault(commands: &str) -> bool {
    commands
        .split(|c: char| c.is_whitespace() || ";&|(".contains(c))
        .any(|word| DESTRUCTIVE.contains(&word))
}

/// What a reader does who follows the page.
fn steps(text: &str) -> Result<Vec<Step>> {
    let mut steps: Vec<Step> = Vec::new();
    // Whether the block before this one was run.
    let mut follows = false;
    for block in blocks(text) {
        let words: Vec<&str> = block.info.split_whitespace().collect();
        match words[..] {
            ["sh"] | ["sh", "fails" | "maybe"] => {
                ensure!(
                    !stages_a_fault(&block.text) || is_hidden(text, block.line),
                    "line {}: a visible block stages a fault; move it into a `<!-- CI only` comment",
                    block.line
                );
                steps.push(Step {
                    line: block.line,
                    commands: block.text,
                    outcome: match words.last() {
                        Some(&"fails") => Outcome::Failure,
                        Some(&"maybe") => Outcome::Either,
                        _ => Outcome::Success,
                    },
                    prints: Vec::new(),
                });
                follows = true;
            }
            ["text"] => match steps.last_mut().filter(|_| follows) {
                Some(step) => step.prints.extend(block.text.lines().map(str::to_owned)),
                None => bail!("line {}: no command before this prints it", block.line),
            },
            ["sh", "elsewhere"] if !block.text.starts_with(SKIP_REASON) => {
                bail!(
                    "line {}: a skipped block must start with `{SKIP_REASON}`",
                    block.line
                )
            }
            ["sh", "elsewhere" | "installed"]
            | ["toml" | "yaml" | "python" | "rust" | "rust,no_run" | "console"] => {
                follows = false;
            }
            _ => bail!(
                "line {}: nothing is known of blocks marked `{}`",
                block.line,
                block.info
            ),
        }
    }
    Ok(steps)
}
