#![doc = include_str!("../README.md")]
//!
//! # API overview
//!
//! [`TlsFiles`] holds the settings for client or peer traffic (`--cert-file` and related flags, or their `--peer-`
//! equivalents). [`ClientTls`] secures outgoing connections, and [`ServerTls`] incoming ones. [`self_signed`] generates a
//! certificate. Sockets, timeouts and HTTP are left to the caller.
#![forbid(unsafe_code)]

mod address;
mod check;
mod crl;
#[doc(hidden)]
pub mod directory;
mod error;
mod files;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod hello;
mod own;
mod pem;
mod refusal;
mod sessions;
mod settings;
mod sides;
mod sni;
mod suites;
mod trust;
mod verifier;
mod x509;

pub use crl::validate_crl;
pub use error::TlsError;
pub use files::read_certificates;
pub use own::self_signed;
pub use pem::PemBlock;
#[doc(hidden)]
pub use refusal::{CertificateFailure, Refusal};
pub use settings::TlsFiles;
pub use sides::{ClientTls, ServerTls};
pub use suites::{CipherSuite, TlsVersion};
pub use x509::certificate::Certificate;
