//! Ranges too long to be built: made while they are sent.
//!
//! A message of gRPC begins with its length. The store knows that of most ranges, so their first bytes go out at once; others
//! are walked twice in one view of the store: first for their length, then for their pairs. These are read part by part, in turn
//! with other lists and as fast as the client takes them: an answer holds two or three parts in memory.
//!
//! # Failure model
//! If a part cannot be made any more, an error takes the place of the rest, and the client has no message.
use std::sync::{Arc, Weak};

use varve_mvcc::store::{RangeOptions, ReadView};
use varve_proto::rpc::Status;
use varve_proto::wire;
use varve_rpc::{
    Account, MAX_SEND_BYTES, MessageBuilder, PREFIX_BYTES, Parts, ResponseSink, too_long,
};

use super::blocking::Read;
use super::header::put_header;
use super::pairs::{Extent, MOST_PAIRS, Pairs, is_found_at_once};
use super::{admit, encode};
use crate::admission::cost::Demand;
use crate::member::core::{Core, Header};
use crate::member::work::Work;

/// Bytes in a part, unless a single pair is longer.
const PART_BYTES: usize = 256 << 10;

/// A range that was measured.
struct Measured {
    pairs: Pairs,
    extent: Extent,
    header: Header,
    len_bytes: u32,
}

/// The response to a range. Its view is fixed on return, so the caller's final permission check covers all of it.
pub(super) async fn answer(
    core: &Arc<Core>,
    work: &mut Work,
    account: &Arc<Account>,
    options: RangeOptions,
) -> Result<Parts, Status> {
    let measured = match known(core, &options)? {
        Some(measured) => measured,
        None => {
            let turn = admit::large_response(work, account, work.demand.cost()).await?;
            let waiting = Arc::new(());
            let caller = Arc::downgrade(&waiting);
            Read::new(account, turn, false)
                .run(work, move |core| measure(core, &options, &caller))
                .await?
        }
    };
    let len_bytes = measured.len_bytes as usize;
    work.response_count = measured.extent.count;
    let (mut rest, turns) = (work.continuation(), Arc::clone(account));
    rest.demand = Demand::read(MOST_PAIRS as u64, PART_BYTES as u64);
    Ok(Parts::new(len_bytes, account, |sink| {
        send(rest, turns, measured, sink)
    }))
}

/// A range whose length the store knows.
fn known(core: &Core, options: &RangeOptions) -> Result<Option<Measured>, Status> {
    let view = core.store().read();
    match view.answer_bytes(options)? {
        Some(bytes) if is_found_at_once(options) => {
            let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
            let found = Measured::find(core, view, options)?;
            found.with_pairs_of(bytes).map(Some)
        }
        _ => Ok(None),
    }
}

fn measure(core: &Core, options: &RangeOptions, caller: &Weak<()>) -> Result<Measured, Status> {
    let found = Measured::find(core, core.store().read(), options)?;
    let mut walk = found.pairs.clone();
    let mut len_bytes = 0;
    loop {
        let next = walk.load()?;
        if next.is_empty() {
            break;
        }
        len_bytes += encode::pairs_len(&next);
        if len_bytes > MAX_SEND_BYTES {
            return Err(too_long(len_bytes));
        }
        if caller.strong_count() == 0 {
            return Err(Status::canceled());
        }
    }
    found.with_pairs_of(len_bytes)
}

impl Measured {
    /// A range whose pairs were not measured yet.
    fn find(core: &Core, view: ReadView, options: &RangeOptions) -> Result<Self, Status> {
        let (pairs, extent) = Pairs::find(view, options, PART_BYTES)?;
        Ok(Self {
            pairs,
            extent,
            header: core.header(),
            len_bytes: 0,
        })
    }

    /// The same, now that the bytes of its pairs are known.
    fn with_pairs_of(mut self, bytes: usize) -> Result<Self, Status> {
        let all = bytes.saturating_add(encode::around_len(&self.header, &self.extent));
        let fits = u32::try_from(all).ok().filter(|_| all <= MAX_SEND_BYTES);
        self.len_bytes = fits.ok_or_else(|| too_long(all))?;
        Ok(self)
    }
}

async fn send(
    mut work: Work,
    account: Arc<Account>,
    measured: Measured,
    sink: ResponseSink,
) -> Result<(), Status> {
    let Measured {
        mut pairs,
        extent,
        header,
        len_bytes,
    } = measured;
    let mut part = MessageBuilder::first_part(len_bytes, PART_BYTES);
    put_header(part.buf(), &header, extent.revision);
    let mut sent = 0;
    loop {
        let next;
        // Part by part: nobody waits for a long list to end, and short requests find an idle core.
        let turn = admit::large_response(&mut work, &account, PART_BYTES as u64).await?;
        (pairs, next) = Read::new(&account, turn, false)
            .run(&work, move |_| pairs.advanced())
            .await?;
        if next.is_empty() {
            break;
        }
        encode::put_pairs(&mut part, next);
        if part.size() >= PART_BYTES {
            let full = std::mem::replace(&mut part, MessageBuilder::next_part(PART_BYTES));
            sent += full.size();
            sink.send(full.finish_part()).await?;
        }
    }
    wire::put_bool(part.buf(), 3, extent.more);
    wire::put_int64(part.buf(), 4, extent.count);
    sent += part.size();
    let promised = PREFIX_BYTES + len_bytes as usize;
    if sent != promised {
        return Err(Status::internal(format!(
            "range response has {sent} bytes, but the index predicted {promised}"
        )));
    }
    Ok(sink.send(part.finish_part()).await?)
}
