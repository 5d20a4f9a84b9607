//! HTTP as the pages see it: a visit comes in, an answer or a failure goes out.
pub(crate) mod answer;
pub(crate) mod assets;
pub(crate) mod failure;
pub(crate) mod frame;
pub(crate) mod hosts;
pub(crate) mod parameters;
pub(crate) mod seal;
pub(crate) mod session;
pub(crate) mod token;
pub(crate) mod visit;
