//! Finds this workspace's binaries and examples. Cargo rebuilds only those of the crates under test, so others can be stale.
use std::collections::BTreeMap;
use std::env::consts::EXE_SUFFIX;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex, PoisonError};

static THIS_WORKSPACE: LazyLock<Programs> = LazyLock::new(|| {
    Programs::new(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."),
        profile_dir(),
    )
});

/// Returns the path of a binary from any crate in this workspace, and builds it if it is missing or stale.
pub fn program(name: &str) -> PathBuf {
    THIS_WORKSPACE.current("--bin", name)
}

/// Returns the path of an example from this workspace, and builds it if it is missing or stale.
pub fn example(name: &str) -> PathBuf {
    THIS_WORKSPACE.current("--example", name)
}

/// Test executables are in `<target>/<profile>/build/<package>/<hash>/out`.
fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().expect("failed to locate the test executable");
    let build = test.ancestors().nth(4).filter(|dir| dir.ends_with("build"));
    let dir = build.and_then(Path::parent);
    dir.expect("the test executable is not in a target directory")
        .to_owned()
}

struct Programs {
    workspace: PathBuf,
    profile_dir: PathBuf,
    /// What this process has built, by kind and name.
    built: Mutex<BTreeMap<(&'static str, String), PathBuf>>,
}

impl Programs {
    fn new(workspace: PathBuf, profile_dir: PathBuf) -> Self {
        Self {
            workspace,
            profile_dir,
            built: Mutex::default(),
        }
    }

    fn current(&self, kind: &'static str, name: &str) -> PathBuf {
        let mut built = self.built.lock().unwrap_or_else(PoisonError::into_inner);
        let path = built.entry((kind, name.to_owned()));
        path.or_insert_with(|| build(&self.workspace, &self.profile_dir, kind, name))
            .clone()
    }
}

/// Returns the program's path. It always asks Cargo, because a binary that was linked after an edit can still lack it.
fn build(workspace: &Path, dir: &Path, kind: &str, name: &str) -> PathBuf {
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .current_dir(workspace)
        .args(["build", "--workspace", kind, name, "--target-dir"])
        .arg(dir.parent().expect("a profile is in a target directory"));
    if let Some(profile) = dir.file_name().filter(|profile| *profile != "debug") {
        cargo.arg("--profile").arg(profile);
    }
    // Cargo sets these for a test, and a build script that watches one of them would run again.
    for (variable, _) in std::env::vars_os() {
        let text = variable.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&variable);
        }
    }
    let output = cargo.output().expect("failed to run cargo");
    assert!(
        output.status.success(),
        "failed to build {name}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let folder = if kind == "--example" { "examples" } else { "" };
    let path = dir.join(folder).join(format!("{name}{EXE_SUFFIX}"));
    assert!(path.is_file(), "Cargo did not build {}", path.display());
    path
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn the_profile_directory_is_the_one_that_cargo_creates() {
        assert!(profile_dir().join("examples").is_dir());
    }

    #[test]
    fn an_edit_is_built_although_the_binary_is_newer() {
        let dir = tempfile::tempdir().unwrap();
        let (workspace, output) = (dir.path(), dir.path().join("target/debug"));
        let manifest = "[package]\nname = 'probe'\nedition = '2024'\n[workspace]";
        fs::write(workspace.join("Cargo.toml"), manifest).unwrap();
        fs::create_dir(workspace.join("src")).unwrap();
        for code in [1, 2] {
            let source = format!("fn main() {{ std::process::exit({code}) }}");
            fs::write(workspace.join("src/main.rs"), source).unwrap();
            let binary =
                Programs::new(workspace.to_owned(), output.clone()).current("--bin", "probe");
            assert_eq!(Command::new(&binary).status().unwrap().code(), Some(code));
            let later = SystemTime::now() + Duration::from_hours(1);
            File::open(&binary).unwrap().set_modified(later).unwrap();
        }
    }
}
