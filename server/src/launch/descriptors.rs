//! How many files and connections the process may have open.

use rustix::process::{Resource, getrlimit, setrlimit};

/// Raises the limit to what the system allows, as every program in Go does when it starts. Shells and service managers
/// often set a soft limit of 1,024, which a few hundred clients reach.
pub(crate) fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    #[cfg(not(target_os = "macos"))]
    {
        limit.current = limit.maximum;
    }
    // The hard limit is usually unlimited on macOS, which can reject a soft limit above `OPEN_MAX`.
    #[cfg(target_os = "macos")]
    {
        const OPEN_MAX: u64 = 10_240;
        let allowed = limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX);
        limit.current = limit.current.map(|current| current.max(allowed));
    }
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "failed to raise the file descriptor limit");
    }
}
