//! Messages that a client compressed.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use varve_proto::rpc::{Code, Status};

/// The message in `packed`, which may have `limit_bytes` at most. What a few bytes could grow to is never made.
pub(super) fn unpack(packed: &[u8], limit_bytes: usize) -> Result<Bytes, Status> {
    let most = u64::try_from(limit_bytes).unwrap_or(u64::MAX);
    let mut message = Vec::new();
    MultiGzDecoder::new(packed)
        .take(most.saturating_add(1))
        .read_to_end(&mut message)
        .map_err(|error| {
            Status::internal(format!("grpc: failed to decompress the message: {error}"))
        })?;
    if message.len() > limit_bytes {
        let text =
            format!("grpc: received message after decompression larger than max {limit_bytes}");
        return Err(Status::new(Code::ResourceExhausted, text));
    }
    Ok(message.into())
}

#[cfg(test)]
mod tests;
