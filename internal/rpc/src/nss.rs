//! Keeps a statically linked glibc from loading the host's NSS modules.
//!
//! glibc loads the modules in `nsswitch.conf` even into a static program, which then crashes in those that use
//! thread-local storage. Only `files` and `dns` are built in.
//!
//! `packaging/test.py` compiles this file alone, so it may use only the standard library.

/// Restricts host name lookups to `/etc/hosts` and DNS if glibc is linked statically. Otherwise does nothing.
///
/// Call this at the start of `main` in every program that resolves names.
pub fn disable_nss_modules() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if cfg!(target_feature = "crt-static") {
        glibc::configure();
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "calls a glibc function (docs/UNSAFE.md)")]
mod glibc {
    use std::ffi::{CStr, c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }

    pub(super) fn configure() {
        let nsswitch = std::fs::read_to_string("/etc/nsswitch.conf").unwrap_or_default();
        let services = builtin_services(&nsswitch);
        // SAFETY: both arguments are static, NUL-terminated strings, which glibc only reads.
        let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), services.as_ptr()) };
        assert_eq!(status, 0, "failed to select the name services {services:?}");
    }

    /// Keeps the configured order. Both services replace a module, because one such as `resolve` covers both.
    fn builtin_services(nsswitch: &str) -> &'static CStr {
        let hosts = nsswitch
            .lines()
            .find_map(|line| line.split('#').next()?.trim().strip_prefix("hosts:"));
        let services: Vec<_> = hosts.unwrap_or_default().split_whitespace().collect();
        match services[..] {
            ["files"] => c"files",
            ["dns"] => c"dns",
            ["dns", ..] => c"dns files",
            _ => c"files dns",
        }
    }

    #[test]
    fn only_builtin_services_remain() {
        for (nsswitch, expected) in [
            ("", c"files dns"),
            ("#hosts: dns\nhosts:\tfiles # dns", c"files"),
            ("hosts: dns myhostname files", c"dns files"),
            ("hosts: resolve [!UNAVAIL=return] myhostname", c"files dns"),
        ] {
            assert_eq!(builtin_services(nsswitch), expected, "{nsswitch}");
        }
    }
}
