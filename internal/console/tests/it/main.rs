//! The console as a person meets it: a real server and a real browser.
//!
//! `browser` drives Chromium, `server` starts `varve`, `pages` goes through the pages. The other tests use plain
//! HTTP through `visitor`. Tests that need the browser are ignored by default.
//! Pictures of all pages are left in `target/console/`.
#![expect(
    clippy::unwrap_used,
    clippy::print_stderr,
    reason = "tests and their helpers"
)]

// Raises the limit on open files.
use varve_testkit as _;

mod browser;
mod data;
mod overview;
mod pages;
mod reports;
mod search;
mod server;
mod undo;
mod visitor;
