//! Turns a panic in a node's thread or in a caller's code into a fatal error.
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::state_machine::Fatal;

/// Without this, a panic would end one thread and leave the others, and every caller, waiting for it.
pub(crate) fn catch_panic<T>(call: impl FnOnce() -> Result<T, Fatal>) -> Result<T, Fatal> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        let owned = panic.downcast_ref::<String>().map(String::as_str);
        let message = owned.or(panic.downcast_ref::<&str>().copied());
        Err(format!("panicked: {}", message.unwrap_or("no message")).into())
    })
}
