//! A console in the browser for any etcd or Varve cluster: members and health, keys as a tree, values and their history,
//! live changes, leases, space.
//!
//! [`Console`] turns requests into answers; [`serve`] gives it a listener. Whatever it shows it asks the cluster for, as a
//! client of the v3 API that speaks for whoever is signed in. Nothing runs while nobody asks.
//!
//! # Example
//! ```no_run
//! use std::sync::Arc;
//!
//! use varve_client::{Client, Config};
//! use varve_console::{Console, Options, SlowRequest, Source, Told, serve};
//!
//! /// A server that tells nothing beside the v3 API.
//! struct Silent;
//!
//! impl Source for Silent {
//!     fn metrics(&self) -> Told<'_, Result<String, String>> {
//!         Box::pin(async { Err("there are no metrics".to_owned()) })
//!     }
//!
//!     fn slow_requests(&self) -> Option<Vec<SlowRequest>> {
//!         None
//!     }
//! }
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let (_keep, stop) = tokio::sync::watch::channel(false);
//! let console = Console::new(Options {
//!     client: Client::new(&Config::new(["127.0.0.1:2379"]))?,
//!     source: Arc::new(Silent),
//!     may_write: false,
//!     hosts: Vec::new(),
//!     stop,
//! });
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8379").await?;
//! serve(console.ok_or("no random numbers")?, listener).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Layout
//! `text` turns bytes into what people read, `cluster` asks, `web` is HTTP, `pages` puts them together with the templates in
//! `templates/`, `console` finds the page. Each uses only those before it.
//!
//! # What keeps strangers out
//! 1. A page runs and loads nothing but the files in `assets/` (`web::answer`).
//! 2. Keys and values are escaped by the templates, and what a reader would not see is spelled out (`text::bytes`).
//! 3. Forms carry a seal that only pages of the same session have (`web::seal`), and come from the same origin.
//! 4. Only names that nobody else can resolve to us are answered (`web::hosts`).
#![forbid(unsafe_code)]

mod cluster;
mod console;
mod pages;
mod serve;
mod site;
mod text;
mod web;

pub use cluster::diagnosis;
pub use cluster::members::name_of;
pub use cluster::metrics::Metrics;
pub use cluster::source::{SlowRequest, Source, Told};
pub use console::{Console, Options};
pub use serve::{serve, serve_with_token};
pub use text::changes::{Side, changed_lines};
pub use web::answer::Body;
pub use web::token::AccessToken;
