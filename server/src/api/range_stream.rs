//! RangeStream: a range in pieces, so that neither side holds the whole answer. Since etcd 3.7.
//!
//! One view of the store serves the whole stream: writes and compactions that come meanwhile do not show. Pairs are loaded
//! as the client takes them. Source: etcd `server/etcdserver/v3_server.go`.

use std::sync::Arc;

use tokio::time::Instant;
use varve_machine::apply::range_options;
use varve_machine::propose::validate;
use varve_proto::etcdserverpb::RangeRequest;
use varve_proto::rpc::Status;
use varve_rpc::RequestCtx;

use super::blocking::{Read, blocking};
use super::outbound::Outbound;
use super::pairs::Pairs;
use super::{admit, encode};
use crate::admission::cost::Demand;
use crate::member::core::Core;
use crate::member::work::Work;

/// Bytes of pairs in one message, unless a single pair is longer. Clients that set no limit of their own take
/// messages of up to 4 MiB.
const PIECE_BYTES: usize = 1 << 20;

/// Serves one stream. The last message carries the header, `more` and the count.
pub(super) async fn serve(
    core: &Arc<Core>,
    work: &mut Work,
    ctx: &RequestCtx,
    request: RangeRequest,
    out: Outbound,
) -> Result<(), Status> {
    validate::range_stream(&request)?;
    if !request.serializable {
        core.linearizable_read().await?;
    }
    work.key = request.key.clone();
    let who = admit::enter(work, ctx).await?;
    core.access(&who).range(&request.key, &request.range_end)?;
    ctx.account.room().await;
    let began = Instant::now();
    // A target without an order sorts the whole answer here, as in Range.
    let options = range_options(&request);
    let demand = Demand::range(&core.store().read(), &request);
    let permit = work.admit_read(demand).await?;
    let view = core.store().read();
    let found = blocking(move || {
        let _permit = permit;
        Pairs::find(view, &options, PIECE_BYTES)
    });
    let mut rest = work.continuation();
    let (mut pairs, extent) = found.await?;
    let mut piece = Vec::new();
    let mut bytes = 0;
    loop {
        let loaded;
        let permit = rest.admit_read(Demand::read(0, PIECE_BYTES as u64)).await?;
        (pairs, loaded) = Read::new(&ctx.account, permit, false)
            .run(work, move |_| pairs.advanced())
            .await?;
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
            work.response_bytes += pair.len();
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
