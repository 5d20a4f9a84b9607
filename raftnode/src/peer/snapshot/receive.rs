//! Receiving a snapshot.
//!
//! The request's task reads the body; a thread that may block writes it, a few pieces behind.
use std::fmt::Display;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body::Body;
use tokio::sync::mpsc;
use varve_proto::raftpb::{Message, MessageType};
use varve_snap::Snapshotter;

use crate::peer::codec::MessageDecoder;
use crate::peer::received::ReceivedBody;

/// Pieces that may wait for the disk.
const PIECES_BEHIND: usize = 8;

/// What was received, the database durable under its index.
pub(crate) struct Received {
    pub(crate) message: Message,
    pub(crate) database: Saved,
}

/// How a database came to the disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Saved {
    pub(crate) bytes: u64,
    /// From its first byte on.
    pub(crate) took: Duration,
    /// The part of it that making the whole durable took at the end.
    pub(crate) sync: Duration,
}

/// Why nothing was.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveFailure {
    /// The message before the database.
    #[error("failed to decode raft message ({reason})")]
    Envelope { reason: String },
    /// Another message.
    #[error("wrong raft message type")]
    WrongType { from: u64 },
    /// The database.
    #[error("failed to save KV snapshot ({reason})")]
    Save { from: u64, reason: String },
}

/// Looks at a database before it gets its name; an error says what is wrong with it.
pub(crate) type Check = Box<dyn FnOnce(&Path) -> Result<(), String> + Send>;

/// Reads a request's body: message, database. `began` is told of the message before the database comes; `check` runs on a
/// thread that may block.
pub(crate) async fn receive<B>(
    mut body: ReceivedBody<B>,
    max_message_bytes: u64,
    snapshotter: Snapshotter,
    check: Check,
    began: impl FnOnce(&Message, u64),
) -> Result<Received, ReceiveFailure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    let (message, rest) = envelope(&mut body, max_message_bytes).await?;
    let from = message.from;
    let index = match &message.snapshot {
        Some(snapshot) if message.r#type == i32::from(MessageType::MsgSnap) => {
            snapshot.metadata.index
        }
        _ => return Err(ReceiveFailure::WrongType { from }),
    };
    began(&message, index);
    let failed = |reason: String| ReceiveFailure::Save { from, reason };

    let (pieces, received) = mpsc::channel(PIECES_BEHIND);
    let writing = tokio::task::spawn_blocking(move || save(&snapshotter, index, received, check));
    let forwarded = forward(&mut body, rest, &pieces).await;
    if forwarded.is_ok() {
        // Only this says that all of it came: a sender that goes away leaves nothing behind.
        drop(pieces.send(Piece::End).await);
    }
    drop(pieces);
    let written = writing.await.map_err(|e| failed(e.to_string()))?;
    forwarded.map_err(failed)?;
    let database = written.map_err(failed)?;
    Ok(Received { message, database })
}

enum Piece {
    Data(Bytes),
    End,
}

/// The message, and what was read beyond it.
async fn envelope<B>(
    body: &mut ReceivedBody<B>,
    max_bytes: u64,
) -> Result<(Message, Vec<Bytes>), ReceiveFailure>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    let failed = |reason: String| ReceiveFailure::Envelope { reason };
    let mut decoder = MessageDecoder::with_limit(max_bytes);
    loop {
        let piece = body.piece().await.map_err(failed)?;
        decoder.push(piece.ok_or_else(|| failed("unexpected EOF".to_owned()))?);
        match decoder.decode_message() {
            Ok(None) => {}
            Ok(Some(message)) => return Ok((message, decoder.into_rest())),
            Err(error) => return Err(failed(error.to_string())),
        }
    }
}

async fn forward<B>(
    body: &mut ReceivedBody<B>,
    rest: Vec<Bytes>,
    pieces: &mpsc::Sender<Piece>,
) -> Result<(), String>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    for piece in rest {
        if pieces.send(Piece::Data(piece)).await.is_err() {
            return Ok(());
        }
    }
    while let Some(piece) = body.piece().await? {
        // The writer gave up: its error says why.
        if pieces.send(Piece::Data(piece)).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}

/// Writes what comes, and returns once all of it was checked and is durable.
fn save(
    snapshotter: &Snapshotter,
    index: u64,
    mut pieces: mpsc::Receiver<Piece>,
    check: Check,
) -> Result<Saved, String> {
    let failed = |error: varve_snap::Error| error.to_string();
    let began = Instant::now();
    let mut receiver = snapshotter.receive_db(index).map_err(failed)?;
    while let Some(piece) = pieces.blocking_recv() {
        match piece {
            Piece::Data(piece) => receiver.write(&piece).map_err(failed)?,
            Piece::End => {
                let bytes = receiver.len_bytes();
                check(receiver.temporary())?;
                let written = began.elapsed();
                receiver.commit().map_err(failed)?;
                let took = began.elapsed();
                return Ok(Saved {
                    bytes,
                    took,
                    sync: took.saturating_sub(written),
                });
            }
        }
    }
    // Broken off; whoever reads the body says why.
    Ok(Saved::default())
}
