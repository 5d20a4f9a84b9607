//! Parses the values of etcd's flags as its Go libraries do: booleans, integers, durations and URLs.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! ```
//! use std::time::Duration;
//!
//! assert_eq!(varve_syntax::parse_duration("1m30s"), Ok(Duration::from_secs(90)));
//! assert_eq!(varve_syntax::parse_int("0x10"), Ok(16));
//! assert_eq!(varve_syntax::Url::parse("https://[::1]:2379").map(|url| url.port()), Ok(2379));
//! ```
#![forbid(unsafe_code)]

mod format;
mod printable;
pub mod shell;
mod url;
mod values;

pub use format::{format_duration, human_bytes};
pub use printable::{escape, is_printable};
pub use url::{Scheme, Url, split_host_port};
pub use values::{
    DurationError, parse_bool, parse_count, parse_days, parse_digits, parse_duration,
    parse_go_duration, parse_int, parse_uint,
};
