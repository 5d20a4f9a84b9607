//! Reading an archive: objects form timelines, timelines form histories, and a chain replays one history.
pub(crate) mod archive;
mod base;
pub(crate) mod chain;
pub(crate) mod history;
mod prefetch;
pub(crate) mod summary;
pub(crate) mod target;
mod time;
pub(crate) mod timeline;
