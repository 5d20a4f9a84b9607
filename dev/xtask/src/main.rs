//! Chores of the repository, each a subcommand of `cargo xtask`.
//!
//! Run by people and by CI, never by the build: what it generates is committed.
#![forbid(unsafe_code)]
#![expect(clippy::print_stdout, reason = "a command line tool reports on stdout")]
#![expect(
    clippy::print_stderr,
    reason = "a command line tool complains on stderr"
)]

mod charts;
mod codegen;
mod drill;
mod pages;
mod reference;
mod tidy;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask <command>

  charts             draw the charts of the performance pages from their tables
  charts --check     fail when a chart differs from its table
  codegen            compile proto/proto/*.proto into proto/src/gen
  codegen --check    fail when proto/src/gen is not what codegen would write
  drill --seed N     run random operator actions against real processes; --help lists the options
  pages              try what the pages show: the crates' first examples, and the commands of the guide
  pages --examples   try only the examples
  pages --guide      try only the guide
  pages NAME         try the commands of the guide's pages with NAME in their names, and show what they print
  programs COMMIT    build and run the examples and documented programs of that release against this tree
  reference          write the guide's pages about flags, from what the programs know of themselves
  reference --check  fail when they are not what this would write
  tidy               check the rules that the compiler does not know";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let root = workspace_root();
    let outcome = match args[..] {
        ["charts"] => charts::run(&root, false),
        ["charts", "--check"] => charts::run(&root, true),
        ["codegen"] => codegen::write(&root),
        ["codegen", "--check"] => codegen::check(&root),
        ["drill", ref options @ ..] => Err(drill::exec(&root, options)),
        ["pages"] => pages::check(&root),
        ["pages", "--examples"] => pages::check_examples(&root),
        ["pages", "--guide"] => pages::check_guide(&root, None),
        ["pages", name] => pages::check_guide(&root, Some(name)),
        ["programs", commit] => pages::check_released(&root, commit),
        ["reference"] => reference::write(&root),
        ["reference", "--check"] => reference::check(&root),
        ["tidy"] => tidy::run(&root),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match outcome {
        Ok(summary) => {
            println!("{summary}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The directory that holds the workspace's `Cargo.toml`.
fn workspace_root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).unwrap_or(here).to_path_buf()
}
