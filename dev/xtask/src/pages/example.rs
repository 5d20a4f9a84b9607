//! Finding the first example of a page, and what a stranger needs to be told with it.

use std::path::Path;

use anyhow::{Result, ensure};

use super::blocks::blocks;

#[cfg(test)]
mod tests;

/// How the pages name this repository: a checkout beside the stranger's project.
const CHECKOUT: &str = "path = \"../varve/";

/// A program to paste, and the dependency lines it needs.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Example {
    dependencies: String,
    pub(super) program: String,
}

impl Example {
    /// The dependency lines, for a checkout at `root`.
    pub(super) fn dependencies_in(&self, root: &Path) -> String {
        let here = format!("path = \"{}/", root.display());
        self.dependencies.replace(CHECKOUT, &here)
    }
}

/// The first example of a page: a README, or the documentation at the top of a source file.
pub(super) fn first_example(page: &str, text: &str) -> Result<Example> {
    let is_source = Path::new(page)
        .extension()
        .is_some_and(|extension| extension == "rs");
    let text = if is_source {
        inner_documentation(text)
    } else {
        text.to_owned()
    };
    let blocks = blocks(&text);
    let dependencies = blocks
        .iter()
        .find(|block| block.info == "toml")
        .map_or_default(|block| block.text.clone());
    let program = blocks
        .into_iter()
        .find(|block| is_rust(block.info))
        .map_or_default(|block| block.text);
    ensure!(!program.is_empty(), "the page has no example");
    ensure!(
        dependencies.starts_with("[dependencies]\n"),
        "the page does not say which [dependencies] its first example needs"
    );
    ensure!(
        !dependencies
            .lines()
            .any(|line| line.starts_with("varve") && line.contains("features")),
        "the first example needs a feature; show what works without one"
    );
    ensure!(
        program.contains("fn main()"),
        "the first example has no `main`"
    );
    ensure!(
        !program
            .lines()
            .any(|line| line == "#" || line.starts_with("# ")),
        "the first example has hidden lines, which nobody can copy"
    );
    ensure!(
        program.contains("assert"),
        "the first example does not assert what it shows"
    );
    Ok(Example {
        dependencies,
        program,
    })
}

fn is_rust(language: &str) -> bool {
    let mut words = language.split(',');
    words.all(|word| ["", "rust", "no_run"].contains(&word))
}

/// The `//!` lines at the top of a source file, without their marks.
fn inner_documentation(source: &str) -> String {
    let lines = source.lines().map_while(|line| line.strip_prefix("//!"));
    lines
        .flat_map(|line| [line.strip_prefix(' ').unwrap_or(line), "\n"])
        .collect()
}
