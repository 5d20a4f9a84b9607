//! What the pages show is tried as a reader would try it: the first examples of the crates' pages, and the commands
//! of the guide.

mod blocks;
mod example;
mod examples;
mod guide;
mod released;
mod server;
mod session;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Tries everything; fails with what a compiler, an example or a command says.
pub(crate) fn check(root: &Path) -> Result<String> {
    let examples = check_examples(root)?;
    let guide = check_guide(root, None)?;
    Ok(format!("{examples}\n{guide}"))
}

/// Builds and runs the crates' first examples.
pub(crate) fn check_examples(root: &Path) -> Result<String> {
    examples::check(root, &target_directory()?)
}

/// Builds and runs the documented programs of the release `commit`.
pub(crate) fn check_released(root: &Path, commit: &str) -> Result<String> {
    released::check(root, &target_directory()?, commit)
}

/// Runs the guide's commands. With `name`, runs only the pages whose names contain it, and prints their output.
pub(crate) fn check_guide(root: &Path, name: Option<&str>) -> Result<String> {
    guide::check(root, &target_directory()?, name)
}

/// Where the workspace is built: this program lies in `<target>/<profile>`.
pub(crate) fn target_directory() -> Result<PathBuf> {
    let this = std::env::current_exe().context("cannot find this program")?;
    let target = this.parent().and_then(Path::parent);
    Ok(target
        .context("this program lies outside of a target directory")?
        .to_path_buf())
}
