//! A web console for etcd and Varve clusters: member health, a key browser with history, live changes, leases, space
//! usage, load, slow requests, watchers and undo.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! [`Console`] handles HTTP requests, and [`serve`] runs it on a listener. It reads cluster data through the v3 API with
//! the signed-in user's permissions. A [`Source`] provides the metrics and reports of one member. The only background
//! work is [`Console::record`], which samples the metrics for the overview's charts.
//!
//! [`serve`] has no access control, so any client that can connect uses the console's credentials. If those include a
//! client certificate, use [`serve_with_token`].
//!
//! # Example
//! ```no_run
//! use std::sync::Arc;
//!
//! use varve_client::{Client, Config};
//! use varve_console::{Console, Options, Source, Told, serve};
//! use varve_survey::Reply;
//!
//! /// A server that provides only the v3 API.
//! struct ApiOnly;
//!
//! impl Source for ApiOnly {
//!     fn metrics(&self) -> Told<'_, Result<String, String>> {
//!         Box::pin(async { Err("metrics are unavailable".to_owned()) })
//!     }
//!
//!     fn probe<'a>(&'a self, _: &'a str, _: &'a str) -> Told<'a, Option<Reply>> {
//!         Box::pin(async { None })
//!     }
//! }
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let (_keep, stop) = tokio::sync::watch::channel(false);
//! let console = Console::new(Options {
//!     client: Client::new(&Config::new(["127.0.0.1:2379"]))?,
//!     source: Arc::new(ApiOnly),
//!     may_write: false,
//!     hosts: Vec::new(),
//!     stop,
//! });
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8379").await?;
//! serve(console.ok_or("failed to generate a random key")?, listener).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Layout
//! `text` formats values, `cluster` queries the cluster, `web` handles HTTP, `pages` renders the templates in
//! `templates/`, and `console` routes requests. Each module depends only on those listed before it.
//!
//! # Security
//! 1. A content security policy restricts pages to the files in `assets/` (`web::answer`).
//! 2. Templates escape keys and values, and invisible characters are shown as escape sequences (`text::bytes`).
//! 3. Forms require a per-session CSRF token (`web::seal`) and a same-origin request.
//! 4. Unknown host names are rejected to prevent DNS rebinding (`web::hosts`).
//! 5. Reports are requested with the signed-in user's token, so the server enforces RBAC (`pages::report`).
//!
//! To run this crate alone, start the example and open the URL that it prints:
//!
//! ```text
//! cargo run -p varve-console --example console -- 127.0.0.1:2379
//! ```
//!
//! To embed the console, pass HTTP requests to `Console::answer`, or give `serve_with_token` a listener and an
//! `AccessToken`. `serve` has no access control, so any client that can connect to it uses the console's credentials.
//! If you call `answer` yourself, also spawn `Console::record`, which keeps the history for the charts. Implement
//! `Source::report` to enable the Varve-only views.
#![forbid(unsafe_code)]

mod cluster;
mod console;
mod pages;
mod serve;
mod site;
mod text;
mod web;

pub use cluster::source::{Source, Told};
pub use console::{Console, Options};
pub use serve::{serve, serve_with_token};
pub use text::changes::{Side, changed_lines};
pub use text::value::decode_kubernetes;
pub use web::answer::Body;
pub use web::token::AccessToken;
