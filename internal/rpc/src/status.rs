//! Encodes a call's status as response headers or trailers.
use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use varve_proto::rpc::{Code, Status};
use varve_wire::hpack::Block;

const GRPC_STATUS: &str = "grpc-status";

/// Appends the code and message of a failed call.
pub(super) fn encode(status: &Status, block: Block) -> Block {
    let block = block.with(GRPC_STATUS, status.code().number());
    if status.message().is_empty() {
        return block;
    }
    block.with("grpc-message", percent_encode(status.message()).as_bytes())
}

/// Appends the status of a successful call.
pub(super) fn encode_ok(block: Block) -> Block {
    block.with(GRPC_STATUS, Code::Ok.number())
}

/// Printable ASCII other than `%` stands for itself, every other byte becomes `%XX`.
fn percent_encode(text: &str) -> Cow<'_, str> {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ESCAPED).into()
}

#[cfg(test)]
mod tests;
