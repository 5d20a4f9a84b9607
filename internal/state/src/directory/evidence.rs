//! What the files of a data directory prove.
