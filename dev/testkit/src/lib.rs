//! Finds and starts the programs that tests need.
//!
//! To start Varve or etcd, take a [`ClusterPermit`], allocate a [`loopback_address`], and pass a command with
//! [`member_args`] to [`Process::spawn`]. [`Process`] and [`HttpRequest`] return errors and never panic, so programs
//! can use them as well as tests.
//!
//! The functions that locate a prerequisite panic if it is missing, so a test cannot pass without doing its work. Mark
//! a test that needs anything outside this repository with `#[ignore = "needs ..."]`.
//!
//! Everything compiles on any Unix system, but [`loopback_address`] and [`DiskReads`] work only on Linux.

mod address;
#[cfg(any(target_os = "linux", target_os = "macos"))]
mod descriptors;
#[cfg(unix)]
mod disk_reads;
mod http;
mod isolate;
mod member;
mod mutate;
mod permit;
#[cfg(unix)]
mod process;
#[cfg(unix)]
mod sample;
mod wait;

use std::env::consts::EXE_SUFFIX;
use std::path::{Path, PathBuf};
use std::process::Command;

pub use address::{CLIENT_PORT, PEER_PORT, loopback_address, try_loopback_address};
#[cfg(unix)]
pub use disk_reads::DiskReads;
pub use http::{HttpRequest, HttpResponse};
pub use isolate::in_separate_process;
pub use member::{is_healthy, member_args};
pub use mutate::mutations;
pub use permit::ClusterPermit;
#[cfg(unix)]
pub use process::{Process, Signal};
#[cfg(unix)]
pub use sample::EtcdSample;
pub use wait::{TIMEOUT, try_wait_for, wait_for};

/// Returns the path in the environment variable `variable`.
#[track_caller]
pub fn required_path(variable: &str) -> PathBuf {
    let Some(path) = std::env::var_os(variable).map(PathBuf::from) else {
        panic!("{variable} is not set; CONTRIBUTING.md explains how to install test prerequisites");
    };
    assert!(
        path.exists(),
        "{variable} is set to {}, which does not exist",
        path.display()
    );
    path
}

/// Returns the path of etcd 3.5.1's `etcd`, `etcdctl` or `etcdutl`.
#[track_caller]
pub fn etcd35(name: &str) -> PathBuf {
    required_path("VARVE_ETCD_DIR").join(name)
}

/// Returns the directory of archived etcd data directories.
#[track_caller]
pub fn golden_dir() -> PathBuf {
    required_path("VARVE_GOLDEN")
}

/// Returns the path of a binary from any crate in this workspace, building it if it is missing.
///
/// `cargo test --workspace` rebuilds every binary first. `cargo test -p` does not rebuild those of other crates.
pub fn program(name: &str) -> PathBuf {
    build_if_missing(&profile_dir(), "--bin", name)
}

/// Returns the path of an example from this workspace, building it if it is missing.
pub fn example(name: &str) -> PathBuf {
    build_if_missing(&profile_dir().join("examples"), "--example", name)
}

/// Test executables are in `<target>/<profile>/deps`.
fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().expect("failed to locate the test executable");
    let dir = test.ancestors().nth(2);
    dir.expect("the test executable is not in a target directory")
        .to_owned()
}

fn build_if_missing(output_dir: &Path, kind: &str, name: &str) -> PathBuf {
    let path = output_dir.join(format!("{name}{EXE_SUFFIX}"));
    if path.is_file() {
        return path;
    }
    let dir = profile_dir();
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))
        .args(["build", "--workspace", kind, name, "--target-dir"])
        .arg(dir.join(".."));
    if let Some(profile) = dir.file_name().filter(|profile| *profile != "debug") {
        cargo.arg("--profile").arg(profile);
    }
    let output = cargo.output().expect("failed to run cargo");
    assert!(
        output.status.success() && path.is_file(),
        "failed to build {}: {}",
        path.display(),
        String::from_utf8_lossy(&output.stderr)
    );
    path
}

#[cfg(test)]
mod tests {
    #[test]
    #[should_panic(expected = "VARVE_UNSET_VARIABLE is not set")]
    fn a_missing_prerequisite_fails_the_test() {
        super::required_path("VARVE_UNSET_VARIABLE");
    }
}
