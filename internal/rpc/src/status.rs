//! Encodes a call's status as response headers or trailers.
use std::borrow::Cow;

use varve_wire::hpack::Block;

use super::{Code, Status};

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
    let plain = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'%';
    if text.bytes().all(plain) {
        return Cow::Borrowed(text);
    }
    let mut encoded = String::with_capacity(text.len() + 16);
    for byte in text.bytes() {
        if plain(byte) {
            encoded.push(char::from(byte));
        } else {
            const DIGITS: [char; 16] = [
                '0', '1', '2', '3', '4', '5', '6', '7', '8', '9', 'A', 'B', 'C', 'D', 'E', 'F',
            ];
            encoded.push('%');
            encoded.push(DIGITS[usize::from(byte >> 4)]);
            encoded.push(DIGITS[usize::from(byte & 15)]);
        }
    }
    Cow::Owned(encoded)
}

#[cfg(test)]
mod tests;
