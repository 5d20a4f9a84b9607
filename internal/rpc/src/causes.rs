//! Error messages that include their causes.
use std::error::Error;

/// Joins the messages of an error and its sources. hyper's own message, such as "connection error", omits the cause.
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}
