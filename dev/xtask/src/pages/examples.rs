//! The first examples of the crates' pages, built and run as a stranger would: pasted into a project that is
//! not part of the workspace, with the dependency lines of the page and nothing else.
//!
//! `cargo test --doc` cannot tell what a stranger meets. It gives an example the crate's development
//! dependencies and their features, and a `main` where there is none.
//!
//! Each page becomes a package of one project below the target directory, so that all of them share what is
//! built, also with the workspace: the lock file and the profile are the workspace's.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, bail};

use super::example::{Example, first_example};
use super::server::{DOCUMENTED_ENDPOINT, Server};

/// The crates that are made to be used alone.
const CRATES: [&str; 13] = [
    "proto",
    "vfs",
    "wal",
    "snap",
    "backend",
    "backend-btree",
    "backend-lsm",
    "mvcc",
    "raft",
    "v2store",
    "raftnode",
    "wire",
    "client",
];

/// An example, and the pages that begin with it.
struct Program {
    name: String,
    pages: Vec<String>,
    example: Example,
}

/// Builds and runs the first example of every page; fails with what the compiler or the example says.
/// The workspace is built in `target`.
pub(super) fn check(root: &Path, target: &Path) -> Result<String> {
    let programs = collect(root)?;
    let project = target.join("pages");
    let address = varve_testkit::try_loopback_address()?;
    let endpoint = Server::endpoint(address).to_string();
    write_project(root, &project, &programs, &endpoint)?;
    let output = cargo(&project, target)?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!(
            "an example does not build for a stranger\n{said}{}",
            legend(&programs)
        );
    }
    for program in &programs {
        let built = target.join("debug");
        let asks = program.example.program.contains(DOCUMENTED_ENDPOINT);
        let _server = asks.then(|| Server::start(&built, address)).transpose()?;
        run(&built.join(&program.name), program)?;
    }
    let pages: usize = programs.iter().map(|program| program.pages.len()).sum();
    Ok(format!(
        "{pages} pages begin with an example that builds and runs"
    ))
}

/// The examples of all pages, each once.
fn collect(root: &Path) -> Result<Vec<Program>> {
    let mut pages = vec![
        "docs/guide/src/embedding.md".to_owned(),
        "tls/README.md".to_owned(),
    ];
    for name in CRATES {
        pages.extend([format!("{name}/README.md"), format!("{name}/src/lib.rs")]);
    }
    let mut programs: Vec<Program> = Vec::new();
    for page in pages {
        let text = fs::read_to_string(root.join(&page))
            .with_context(|| format!("{page}: a crate has this page"))?;
        if includes_readme(&text) {
            continue;
        }
        let example = first_example(&page, &text).with_context(|| page.clone())?;
        match programs.iter_mut().find(|known| known.example == example) {
            Some(known) => known.pages.push(page),
            None => programs.push(Program {
                name: format!("page-{}", programs.len()),
                pages: vec![page],
                example,
            }),
        }
    }
    Ok(programs)
}

/// Whether a crate's front page is its README, whose example is already checked.
fn includes_readme(source: &str) -> bool {
    source
        .lines()
        .any(|line| line.starts_with("#![") && line.contains("README.md"))
}

/// Makes `project` a workspace of `members` that builds as this one does.
pub(super) fn write_workspace(root: &Path, project: &Path, members: &[&str]) -> Result<()> {
    let manifest = fs::read_to_string(root.join("Cargo.toml"))?;
    let mut workspace = format!("[workspace]\nresolver = \"3\"\nmembers = {members:?}\n");
    workspace += &dev_profile(&manifest);
    // Only third-party crates can be reused from the workspace's build, and the examples need no speed.
    for name in CRATES.iter().chain(&["rpc", "tls"]) {
        writeln!(
            workspace,
            "[profile.dev.package.varve-{name}]\nopt-level = 0"
        )?;
    }
    write(&project.join("Cargo.toml"), &workspace)?;
    // The versions that the workspace was tested with; they are at hand without a network.
    write(
        &project.join("Cargo.lock"),
        &fs::read_to_string(root.join("Cargo.lock"))?,
    )?;
    let toolchain = fs::read_to_string(root.join("rust-toolchain.toml"))?;
    write(&project.join("rust-toolchain.toml"), &toolchain)
}

fn write_project(root: &Path, project: &Path, programs: &[Program], endpoint: &str) -> Result<()> {
    let members: Vec<&str> = programs.iter().map(|program| &*program.name).collect();
    write_workspace(root, project, &members)?;
    for program in programs {
        let directory = project.join(&program.name);
        let manifest = format!(
            "[package]\nname = \"{}\"\nedition = \"2024\"\n\n{}",
            program.name,
            program.example.dependencies_in(root)
        );
        write(&directory.join("Cargo.toml"), &manifest)?;
        let source = program
            .example
            .program
            .replace(DOCUMENTED_ENDPOINT, endpoint);
        write(&directory.join("src/main.rs"), &source)?;
    }
    Ok(())
}

/// The sections of a manifest that say how a debug build is made.
fn dev_profile(manifest: &str) -> String {
    let mut profile = String::new();
    let mut inside = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            inside = line.starts_with("[profile.dev");
        }
        // The project sets the levels of our crates itself.
        if inside && !line.starts_with("varve-") {
            profile.push_str(line);
            profile.push('\n');
        }
    }
    profile
}

/// Writes a file unless it has this content: what did not change is not built again.
pub(super) fn write(path: &Path, text: &str) -> Result<()> {
    if fs::read_to_string(path).is_ok_and(|old| old == text) {
        return Ok(());
    }
    let directory = path.parent().unwrap_or(path);
    fs::create_dir_all(directory)
        .and_then(|()| fs::write(path, text))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn cargo(project: &Path, target: &Path) -> Result<Output> {
    Command::new(env!("CARGO"))
        .args([
            "build",
            "--quiet",
            "--workspace",
            "--offline",
            "--keep-going",
        ])
        .arg("--target-dir")
        .arg(target)
        .current_dir(project)
        .output()
        .context("cannot run cargo")
}

/// Which page a package of the project stands for.
fn legend(programs: &[Program]) -> String {
    let mut legend = String::new();
    for Program { name, pages, .. } in programs {
        // Writing to a string cannot fail.
        let _infallible = writeln!(
            legend,
            "{name} is the first example of {}",
            pages.join(" and ")
        );
    }
    legend
}

/// Runs an example in an empty directory of its own.
fn run(binary: &Path, program: &Program) -> Result<()> {
    let directory = tempfile::tempdir().context("cannot make a directory")?;
    let output = Command::new(binary)
        .current_dir(directory.path())
        .output()
        .with_context(|| format!("cannot run {}", binary.display()))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!(
            "{}: the first example fails\n{said}",
            program.pages.join(" and ")
        );
    }
    Ok(())
}
