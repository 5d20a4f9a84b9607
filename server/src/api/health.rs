//! `grpc.health.v1.Health`: gRPC's own health protocol, for the server as a whole (service "").

use tokio::sync::watch::Receiver;
use varve_proto::rpc::{Code, Status};
use varve_proto::wire::{self, Fields};
use varve_rpc::{EncodedMessage, MessageBuilder};

use super::outbound::Outbound;

/// `HealthCheckResponse.ServingStatus`.
const SERVING: u64 = 1;
const NOT_SERVING: u64 = 2;
const SERVICE_UNKNOWN: u64 = 3;

/// `serves`: whether the store has not failed, and nothing pauses the server.
pub(super) fn check(message: &[u8], serves: bool) -> Result<EncodedMessage, Status> {
    if is_whole_server(message)? {
        Ok(response(if serves { SERVING } else { NOT_SERVING }))
    } else {
        Err(Status::new(Code::NotFound, "unknown service"))
    }
}

/// The status of every service there is: one.
pub(super) fn list(serves: bool) -> EncodedMessage {
    let status = if serves { SERVING } else { NOT_SERVING };
    let status_len = wire::field_size(1, status);
    let mut out = MessageBuilder::with_capacity(16);
    let buf = out.buf();
    // An entry of a map: the name, which is empty and written all the same, and the answer of `check`.
    let entry = wire::len_delimited_size(1, 0) + wire::len_delimited_size(2, status_len);
    wire::put_len_delimited_head(buf, 1, entry);
    wire::put_len_delimited_head(buf, 1, 0);
    wire::put_len_delimited_head(buf, 2, status_len);
    wire::put_uint64(buf, 1, status);
    out.finish()
}

/// Tells the status now and whenever it changes. `pauses` counts reasons not to serve for the moment; a server whose
/// store fails ends, and the stream with it.
pub(super) async fn watch(
    message: &[u8],
    mut pauses: Receiver<u32>,
    out: Outbound,
) -> Result<(), Status> {
    if !is_whole_server(message)? {
        out.send(response(SERVICE_UNKNOWN)).await?;
        out.closed().await;
        return Ok(());
    }
    let mut told = 0;
    loop {
        let status = if *pauses.borrow_and_update() == 0 {
            SERVING
        } else {
            NOT_SERVING
        };
        if status != told {
            out.send(response(status)).await?;
            told = status;
        }
        tokio::select! {
            changed = pauses.changed() => if changed.is_err() {
                return Ok(());
            },
            () = out.closed() => return Ok(()),
        }
    }
}

/// `HealthCheckRequest.service` is empty.
fn is_whole_server(message: &[u8]) -> Result<bool, Status> {
    let malformed = |e| Status::internal(format!("grpc: error unmarshalling request: {e}"));
    let mut empty = true;
    for field in Fields::new(message) {
        let field = field.map_err(malformed)?;
        if field.number == 1 {
            empty = field.bytes().map_err(malformed)?.is_empty();
        }
    }
    Ok(empty)
}

fn response(status: u64) -> EncodedMessage {
    let mut out = MessageBuilder::with_capacity(2);
    wire::put_uint64(out.buf(), 1, status);
    out.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_server_serves_and_other_services_are_unknown() {
        assert_eq!(check(&[], true).unwrap().to_bytes(), [8, 1]);
        assert_eq!(check(&[10, 0], true).unwrap().to_bytes(), [8, 1]);
        assert_eq!(check(&[], false).unwrap().to_bytes(), [8, 2]);
        let e = check(&[10, 1, b'x'], true).unwrap_err();
        assert_eq!((e.code(), e.message()), (Code::NotFound, "unknown service"));
        assert_eq!(
            check(&[10, 9, b'x'], true).unwrap_err().code(),
            Code::Internal
        );
    }
    #[test]
    fn the_list_has_one_entry_without_a_name() {
        assert_eq!(list(true).to_bytes(), [10, 6, 10, 0, 18, 2, 8, 1]);
    }
}
