//! Commands that look at a cluster as a whole.
pub(crate) mod console;
pub(crate) mod doctor;
pub(crate) mod load;
mod reports;
pub(crate) mod slow;
pub(crate) mod space;
pub(crate) mod top;
pub(crate) mod watchers;
