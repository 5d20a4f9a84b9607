//! Decodes the objects that Kubernetes' API server stores in etcd: protobuf, JSON and CBOR, each also in Kubernetes 1.38's
//! compression frame.
//!
//! **This crate is internal to Varve.** The dump tools, `history`, `undo` and the console use it. It does no I/O.
//!
//! | Item | Purpose |
//! |---|---|
//! | `identify` | The kind and the metadata that `undo` needs, without the field table |
//! | `decode` | The whole object with field names, as YAML, as JSON or as a manifest for `kubectl apply` |
//! | `Filter` | Selects keys by kind and namespace, and reports those that it cannot decide |
//!
//! Both functions distinguish an encrypted or unreadable object from a value that is not an object. A value may have 10 MiB, also after
//! decompression, and 128 levels. Protobuf and CBOR may have 524,288 elements.
//!
//! Protobuf does not store field names. They come from `src/fields.txt`, which is generated from the Go types of Kubernetes 1.38,
//! with the kinds and fields that 1.24, 1.29, 1.34 and 1.37 had in addition. It is derived from Kubernetes, Copyright The Kubernetes
//! Authors, Apache License 2.0. For a new release, edit `versions` in the generator, and run:
//!
//! ```text
//! GOTOOLCHAIN=go1.27.3 go run generate/main.go > src/fields.txt
//! ```
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

mod cbor;
mod filter;
mod header;
mod limits;
mod manifest;
mod object;
mod payload;
mod protobuf;
mod table;
mod text;
mod time;

pub use self::{
    filter::{Filter, Undecided},
    header::{Header, Metadata, Owner, identify},
    manifest::{Manifest, apply_order},
    object::{Object, decode},
    payload::Opaque,
    text::{json, yaml},
};

#[cfg(test)]
mod tests;
