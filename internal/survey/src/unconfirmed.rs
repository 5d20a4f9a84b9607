//! The warning about responses that may come from a clone of the endpoints' cluster.
use std::fmt;

use varve_diagnosis::Finding;

const WHY: &str = "No endpoint could be compared with its member's client URL, and a clone of the cluster would have the same IDs.";
const STEP: &str = "If the endpoint is a tunnel, list every member in --endpoints.";

/// The names of the members, or the URLs, that have responded through an unconfirmed route.
#[derive(Debug)]
pub struct Unconfirmed(Vec<String>);

impl Unconfirmed {
    /// `None` without names.
    pub fn new(names: Vec<String>) -> Option<Self> {
        (!names.is_empty()).then_some(Self(names))
    }

    pub fn finding(&self) -> Finding {
        let what = format!("Identified only by their IDs: {}", self.0.join(", "));
        Finding::note(what, WHY).step(STEP)
    }
}

impl fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.0.join(", ");
        write!(f, "identified only by their IDs: {names}. {WHY} {STEP}")
    }
}
