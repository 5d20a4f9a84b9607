//! Builds and runs a release's examples, and the programs in its documentation, against this tree.
//!
//! A program may fail only if a row in the changelog's section after that release names it.

mod programs;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use varve_testkit::{Process, TIMEOUT};

use super::examples::{write, write_workspace};
use super::server::{DOCUMENTED_ENDPOINT, Server};
use programs::Program;

/// The features that the programs' pages ask for.
const FEATURES: [(&str, &str); 3] = [
    ("varve-vfs", "sim"),
    ("varve-mvcc", "lsm"),
    ("varve-mvcc", "serde"),
];

/// Checks the programs of `commit`. The workspace is built in `target`.
pub(super) fn check(root: &Path, target: &Path, commit: &str) -> Result<String> {
    let project = target.join("released-programs");
    let address = varve_testkit::try_loopback_address()?;
    let endpoint = Server::endpoint(address).to_string();
    let programs = programs::collect(root, commit)?;
    write_project(root, &project, &programs, &endpoint)?;

    let changelog = fs::read_to_string(root.join("CHANGELOG.md"))?;
    let released = programs::show(root, commit, "CHANGELOG.md")?;
    let (mut problems, mut excepted) = (String::new(), 0);
    for program in &programs {
        let result = build(&project, target, program).and_then(|()| {
            let Some(args) = &program.args else {
                return Ok(());
            };
            let built = target.join("debug");
            let mut texts = args.iter().copied().chain([&*program.source]);
            let needs_server = texts.any(|text| text.contains(DOCUMENTED_ENDPOINT));
            let _server = needs_server
                .then(|| Server::start(&built, address))
                .transpose()?;
            let args = args
                .iter()
                .map(|arg| arg.replace(DOCUMENTED_ENDPOINT, &endpoint));
            run(Command::new(built.join(program.binary())).args(args))
        });
        match (result, has_exception(&changelog, &released, &program.name)) {
            (Ok(()), false) => {}
            (Err(_), true) => excepted += 1,
            (Ok(()), true) => writeln!(
                problems,
                "{} works, but the changelog excepts it",
                program.name
            )?,
            (Err(error), false) => writeln!(problems, "{} fails: {error:#}", program.name)?,
        }
    }
    ensure!(
        problems.is_empty(),
        "{problems}To break a program on purpose, add a changelog row with the upgrade step and <!-- breaks NAME -->."
    );
    let ran = programs.iter().filter(|it| it.args.is_some()).count();
    Ok(format!(
        "checked {} programs of {commit}, of which {ran} can run alone; {excepted} have an upgrade step",
        programs.len()
    ))
}

/// Whether a table row that was added since the release excepts the program.
fn has_exception(changelog: &str, released_changelog: &str, name: &str) -> bool {
    let marker = format!("<!-- breaks {name} -->");
    let rows = |text: &str| {
        let rows = text.lines().filter(|line| line.starts_with('|'));
        rows.filter(|row| row.contains(&marker)).count()
    };
    rows(changelog) > rows(released_changelog)
}

/// Writes one package with a binary for each program. It depends on the workspace's crates that the programs name.
fn write_project(root: &Path, project: &Path, programs: &[Program], endpoint: &str) -> Result<()> {
    let mut manifest =
        "[package]\nname = \"released\"\nedition = \"2024\"\n\n[dependencies]\n".to_owned();
    let workspace = fs::read_to_string(root.join("Cargo.toml"))?;
    let lines = workspace
        .lines()
        .skip_while(|line| *line != "[workspace.dependencies]");
    for line in lines.skip(1).take_while(|line| !line.starts_with('[')) {
        let Some((name, value)) = line.split_once(" = ") else {
            continue;
        };
        let path = format!("{}::", name.replace('-', "_"));
        if !programs.iter().any(|it| it.source.contains(&path)) {
            continue;
        }
        match value
            .strip_prefix("{ path = \"")
            .and_then(|rest| rest.split('"').next())
        {
            Some(directory) => {
                let features = FEATURES.iter().filter(|(of, _)| *of == name);
                let features: Vec<_> = features.map(|(_, feature)| feature).collect();
                let directory = root.join(directory).display().to_string();
                writeln!(
                    manifest,
                    "{name} = {{ path = {directory:?}, features = {features:?} }}"
                )?;
            }
            None => writeln!(manifest, "{line}")?,
        }
    }
    for program in programs {
        let source = program.source.replace(DOCUMENTED_ENDPOINT, endpoint);
        write(&project.join(&program.path), &source)?;
        if program.is_binary {
            let (name, path) = (program.binary(), format!("../{}", program.path));
            writeln!(manifest, "\n[[bin]]\nname = {name:?}\npath = {path:?}")?;
        }
    }
    write(&project.join("package/Cargo.toml"), &manifest)?;
    write_workspace(root, project, &["package"])
}

fn build(project: &Path, target: &Path, program: &Program) -> Result<()> {
    if !program.is_binary {
        return Ok(());
    }
    let cargo = Path::new(env!("CARGO"));
    let output = Command::new(cargo)
        // rustup's proxy would obey a dependency's own toolchain file.
        .env("RUSTC", cargo.with_file_name("rustc"))
        .args(["build", "--quiet", "--offline", "--bin", &program.binary()])
        .arg("--target-dir")
        .arg(target)
        .current_dir(project)
        .output()
        .context("failed to run cargo")?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Runs a program in an empty directory.
fn run(command: &mut Command) -> Result<()> {
    let directory = tempfile::tempdir().context("failed to create a directory")?;
    command.current_dir(directory.path()).stdin(Stdio::null());
    let mut process = Process::spawn(command, directory.path().join("output.log"))?;
    let status = process.wait(TIMEOUT).with_context(|| process.log_tail())?;
    ensure!(status.success(), "{status}\n{}", process.log_tail());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_table_row_excepts_a_program() {
        let row = "| `get` is `read`. | Rename it. <!-- breaks a.md:3 --> |\n";
        assert!(has_exception(row, "", "a.md:3"));
        assert!(!has_exception(row, "", "a.md:30"));
        assert!(!has_exception(row, row, "a.md:3"));
        assert!(!has_exception("<!-- breaks a.md:3 -->", "", "a.md:3"));
    }
}
