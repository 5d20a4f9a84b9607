//! What the pages ask a cluster, as a client of its v3 API.
pub(crate) mod history;
pub(crate) mod leases;
pub(crate) mod pulse;
pub(crate) mod recorder;
pub(crate) mod rights;
pub(crate) mod search;
pub(crate) mod source;
pub(crate) mod space;
pub(crate) mod tree;
