//! Mistakes that are switched on, one at a time: the checkers find each.
//!
//! Apart from the other tests, so that these are of the very code that serves, without the switches.

mod cluster;
mod raft;
