//! Whole connections, with a client that writes its frames by hand.
//!
//! | module | what |
//! |---|---|
//! | `client` | the client |
//! | `rules` | what RFC 9113 says of single frames |
//! | `answers` | answers, windows, graceful stops |
//! | `attacks` | one test for each known attack; bounds are counts, never times |
//! | `steady` | a repeated request allocates nothing |
//! | `asking` | single frames of a server, as our client takes them |
//! | `both` | random sessions of our client with our server |
//! | `session` | a session beside a simple model |
//! | `sessions` | random ones |
#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests outside #[test] functions"
)]

mod answers;
mod asking;
mod attacks;
mod both;
mod client;
mod rules;
mod session;
mod sessions;
mod steady;
