//! Sizes the memory reservation for an HTTP request body.
use std::sync::Arc;

use http::{Request, header};
use varve_rpc::{Account, ReadBudget};

/// The most bytes that a handler with this limit reads from the body.
pub(super) fn max_body_bytes<B>(request: &Request<B>, limit_bytes: usize) -> usize {
    let headers = request.headers();
    let declared = headers.get(header::CONTENT_LENGTH);
    let declared = declared.filter(|_| !headers.contains_key(header::TRANSFER_ENCODING));
    let declared = declared.and_then(|length| length.to_str().ok()?.parse().ok());
    limit_bytes.min(declared.unwrap_or(limit_bytes))
}

/// A budget of `max_bytes` on the request's connection. `None` for a request that came without a connection.
pub(super) fn of<B>(request: &Request<B>, max_bytes: usize) -> Option<ReadBudget> {
    let account = request.extensions().get::<Arc<Account>>()?;
    Some(ReadBudget::new(Arc::clone(account), max_bytes))
}
