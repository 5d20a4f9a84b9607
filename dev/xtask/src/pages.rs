//! What the pages show is tried as a reader would try it: the first examples of the crates' pages, and the commands
//! of the guide.

mod blocks;
mod example;
mod examples;
mod guide;
mod server;
mod session;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Tries everything; fails with what a compiler, an example or a command says.
pub(crate) fn check(root: &Path) -> Result<String> {
    let built = target_directory()?;
    let examples = examples::check(root, &built)?;
    let guide = guide::check(root, &built, None)?;
    Ok(format!("{examples}\n{guide}"))
}

/// Tries the commands of those pages of the guide whose names contain `name`, and prints what they print.
pub(crate) fn check_guide(root: &Path, name: &str) -> Result<String> {
    guide::check(root, &target_directory()?, Some(name))
}

/// Where the workspace is built: this program lies in `<target>/<profile>`.
pub(crate) fn target_directory() -> Result<PathBuf> {
    let this = std::env::current_exe().context("cannot find this program")?;
    let target = this.parent().and_then(Path::parent);
    Ok(target
        .context("this program lies outside of a target directory")?
        .to_path_buf())
}
