//! Commands that look at a cluster as a whole.
pub(crate) mod console;
pub(crate) mod doctor;
mod gather;
pub(crate) mod load;
mod roster;
pub(crate) mod slow;
pub(crate) mod space;
pub(crate) mod survey;
pub(crate) mod top;
pub(crate) mod watchers;
