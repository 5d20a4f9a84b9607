//! Raises a low limit on open files before `main`, in every program that uses this crate.
//!
//! The tests are written for Linux's soft limit of 1,024, and macOS starts with 256. The test harness has no setup hook,
//! and all of its threads share the limit, so any test can fail because of the servers that others embed.

use rustix::process::{Resource, getrlimit, setrlimit};

const WANTED: u64 = 1024;

// SAFETY: The loader calls each function in these sections, with arguments that a C function may ignore. This one makes
// two system calls, which need none of Rust's runtime.
#[expect(unsafe_code, reason = "only a constructor runs before every test")]
#[used]
#[cfg_attr(target_os = "linux", unsafe(link_section = ".init_array"))]
#[cfg_attr(
    target_os = "macos",
    unsafe(link_section = "__DATA,__mod_init_func,mod_init_funcs")
)]
static CONSTRUCTOR: extern "C" fn() = raise_limit;

extern "C" fn raise_limit() {
    let mut files = getrlimit(Resource::Nofile);
    let wanted = files.maximum.unwrap_or(WANTED).min(WANTED);
    if files.current.is_some_and(|current| current < wanted) {
        files.current = Some(wanted);
        setrlimit(Resource::Nofile, files).expect("failed to raise the limit on open files");
    }
}
