//! Replays a WAL without changing it.
