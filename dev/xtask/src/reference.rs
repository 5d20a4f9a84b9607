//! `cargo xtask reference`: the guide's pages about flags, made of the programs' own command lines.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::pages::target_directory;

const PAGES: &str = "docs/guide/src/reference";

/// Writes the pages.
pub(crate) fn write(root: &Path) -> Result<String> {
    let made = make()?;
    for (name, text) in &made {
        let page = root.join(PAGES).join(name);
        fs::write(&page, text).with_context(|| format!("cannot write {}", page.display()))?;
    }
    Ok(format!("{} pages written in {PAGES}", made.len()))
}

/// Fails when a page is not what [`write()`] would write.
pub(crate) fn check(root: &Path) -> Result<String> {
    let made = make()?;
    let stale: Vec<&str> = made
        .iter()
        .filter(|(name, text)| {
            fs::read_to_string(root.join(PAGES).join(name))
                .ok()
                .as_ref()
                != Some(*text)
        })
        .map(|(name, _)| &**name)
        .collect();
    ensure!(
        stale.is_empty(),
        "flags have changed; run `cargo xtask reference` for {}",
        stale.join(", ")
    );
    Ok(format!("{} pages of {PAGES} are up to date", made.len()))
}

/// The pages by name. A program that links all others writes them; this one has to build when they do not.
fn make() -> Result<BTreeMap<String, String>> {
    let manual = target_directory()?.join("debug/varve-manual");
    let directory = tempfile::tempdir().context("cannot make a directory")?;
    let status = Command::new(&manual)
        .arg(directory.path())
        .status()
        .with_context(|| format!("cannot run {}: build the workspace", manual.display()))?;
    ensure!(status.success(), "{} failed", manual.display());
    let mut pages = BTreeMap::new();
    for entry in fs::read_dir(directory.path().join("reference"))? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        pages.insert(name.into_owned(), fs::read_to_string(&path)?);
    }
    Ok(pages)
}
