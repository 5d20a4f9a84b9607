//! Certificate verification with the verdicts of Go's `crypto/x509`, which etcd uses.
//!
//! `x509-parser` decodes and aws-lc verifies signatures. This module decides what is acceptable.
//! See `docs/adr/0004-one-tls.md`.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

pub(crate) mod certificate;
pub(crate) mod chain;
pub(crate) mod names;
mod policy;
pub(crate) mod rejection;
pub(crate) mod signature;
