//! Messages out of JSON that arrives in pieces.

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt as _};
use varve_proto::json::{self, Dialect, JsonError, Message, Scanner};
use varve_proto::rpc::{Code, Status};
use varve_rpc::{ReadBudget, discard};

/// Bytes of JSON that a byte of a message may take. Bytes take four thirds of their length, and some blanks are fine.
const BLOWN_UP: usize = 2;

/// Longest text of a message with this limit, in bytes.
pub(super) const fn limit(message_bytes: usize) -> usize {
    message_bytes.saturating_mul(BLOWN_UP)
}

/// The messages of one kind that a client sends.
pub(super) struct Texts<P> {
    pieces: P,
    message: &'static Message,
    dialect: Dialect,
    /// The code for a text that is no message.
    refusal: Code,
    /// Longest message taken, in bytes.
    limit_bytes: usize,
    /// Bytes that no message was made of yet.
    buffer: BytesMut,
    budget: ReadBudget,
}

impl<P, E> Texts<P>
where
    P: Stream<Item = Result<Bytes, E>> + Unpin,
{
    pub(super) fn new(
        pieces: P,
        message: &'static Message,
        dialect: Dialect,
        refusal: Code,
        limit_bytes: usize,
        budget: ReadBudget,
    ) -> Self {
        Self {
            pieces,
            message,
            dialect,
            refusal,
            limit_bytes,
            buffer: BytesMut::new(),
            budget,
        }
    }

    /// The next message in its encoding; none when the client sends no more.
    ///
    /// # Errors
    /// For a text that is no message, or makes a message that is too long. Nothing useful follows.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(text) = self.text().await? else {
            return Ok(None);
        };
        let message = json::read(self.message, &text, self.dialect);
        let message = message.map_err(|error| self.refuse(&error))?;
        if message.len() > self.limit_bytes {
            return Err(too_long(message.len(), self.limit_bytes));
        }
        Ok(Some(message.freeze()))
    }

    /// Drops the rest of the request body.
    pub(super) async fn discard_rest(&mut self) {
        discard(&mut self.pieces).await;
    }

    /// The next JSON value.
    async fn text(&mut self) -> Result<Option<Bytes>, Status> {
        let mut scanner = Scanner::default();
        let mut scanned = 0;
        loop {
            let unread = self.buffer.get(scanned..).unwrap_or_default();
            let found = scanner.feed(unread).map_err(|error| self.refuse(&error))?;
            if let Some(length) = found {
                return Ok(Some(self.buffer.split_to(scanned + length).freeze()));
            }
            scanned = self.buffer.len();
            if scanned > limit(self.limit_bytes) {
                return Err(too_long(scanned, self.limit_bytes));
            }
            self.budget.before_read(&mut self.buffer).await;
            match self.pieces.next().await {
                Some(Ok(piece)) => self.buffer.extend_from_slice(&piece),
                // Only the client, or the loss of the connection, breaks a request off.
                Some(Err(_)) => return Err(Status::canceled()),
                None => {
                    let whole = scanner.finish().map_err(|error| self.refuse(&error))?;
                    return Ok(whole.then(|| self.buffer.split().freeze()));
                }
            }
        }
    }

    fn refuse(&self, error: &JsonError) -> Status {
        Status::new(self.refusal, error.to_string())
    }
}

fn too_long(bytes: usize, limit_bytes: usize) -> Status {
    let text = format!("grpc: received message larger than max ({bytes} vs. {limit_bytes})");
    Status::new(Code::ResourceExhausted, text)
}

#[cfg(test)]
mod tests;
