//! RangeStream: a range in pieces, so that neither side holds the whole answer. Since etcd 3.7.
//!
//! One view of the store serves the whole stream: writes and compactions that come meanwhile do not show. Pairs are loaded
//! as the client takes them. Source: etcd `server/etcdserver/v3_server.go`.

use std::sync::Arc;
use std::time::Instant;

use varve_proto::etcdserverpb::RangeRequest;
use varve_rpc::{RequestCtx, Status};
use varve_state::apply::range_options;

use super::blocking::blocking;
use super::outbound::Outbound;
use super::pairs::Pairs;
use super::{encode, validate};
use crate::member::core::Core;

/// Bytes of pairs in one message, unless a single pair is longer. Clients that set no limit of their own take
/// messages of up to 4 MiB.
const PIECE_BYTES: usize = 1 << 20;

/// Serves one stream. The last message carries the header, `more` and the count.
pub(super) async fn serve(
    core: &Arc<Core>,
    ctx: &RequestCtx,
    request: RangeRequest,
    out: Outbound,
) -> Result<(), Status> {
    validate::range_stream(&request)?;
    if !request.serializable {
        core.linearizable_read().await?;
    }
    let who = core.identify(ctx).await?;
    core.access(&who).range(&request.key, &request.range_end)?;
    ctx.account.room().await;
    let began = Instant::now();
    // A target without an order sorts the whole answer here, as in Range.
    let options = range_options(&request);
    let view = core.store().read();
    let found = blocking(move || Pairs::find(view, &options, PIECE_BYTES));
    let (mut pairs, extent) = found.await?;
    let mut piece = Vec::new();
    let mut bytes = 0;
    loop {
        let loaded;
        (pairs, loaded) = blocking(move || pairs.load().map(|loaded| (pairs, loaded))).await?;
        if loaded.is_empty() {
            break;
        }
        for pair in loaded {
            if !piece.is_empty() && bytes + pair.len() > PIECE_BYTES {
                // What the caller may read may have changed while it read.
                core.still_permitted(&who)?;
                let piece = std::mem::take(&mut piece);
                out.send(encode::range_piece(None, piece)).await?;
                bytes = 0;
            }
            bytes += pair.len();
            piece.push(pair);
        }
    }
    core.still_permitted(&who)?;
    let header = core.header();
    let end = Some((&header, &extent));
    out.send(encode::range_piece(end, piece)).await?;
    core.metrics().observe_range(true, began.elapsed());
    Ok(())
}
