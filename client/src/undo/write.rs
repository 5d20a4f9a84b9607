//! Commits planned steps in guarded transactions.
use varve_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use super::error::Error;
use super::plan::{Action, Conflict, Options, Step};
use crate::client::Client;
use crate::requests::range::{delete, put};
use crate::requests::txn::{Operation as _, modified_at};
use crate::rpc::status::Status;

/// The default of the server's `--max-txn-ops`.
const DEFAULT_MAX_OPS: usize = 128;
/// Below the default of the server's `--max-request-bytes`, which is 1.5 MiB.
const MAX_BYTES: usize = 1 << 20;
/// An upper bound for the encoding of one comparison and one operation, without the key and value.
const OVERHEAD_BYTES: usize = 64;

const TOO_MANY_OPS: &str = "etcdserver: too many operations in txn request";
const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

/// Groups writes into transactions, and learns the server's limits from its rejections.
#[derive(Debug)]
pub(super) struct Writer {
    client: Client,
    options: Options,
    max_ops: usize,
    max_bytes: usize,
}

impl Writer {
    pub(super) fn new(client: &Client, options: Options) -> Self {
        Self {
            client: client.clone(),
            options,
            max_ops: options.max_txn_ops.unwrap_or(DEFAULT_MAX_OPS).max(1),
            max_bytes: MAX_BYTES,
        }
    }

    /// Commits at most one transaction, and returns how many leading steps are final: at least one, if there are any.
    pub(super) async fn commit(&mut self, steps: &mut [Step]) -> Result<usize, Error> {
        let mut end = steps.len();
        // Each retry resolves a step or shrinks the transaction.
        loop {
            end = self.fitting(&steps[..end]);
            let batch = steps[..end].iter_mut();
            let mut writes: Vec<_> = batch.filter(|step| step.action.is_write()).collect();
            if writes.is_empty() {
                return Ok(end);
            }
            let request = TxnRequest {
                compare: (writes.iter())
                    .map(|step| modified_at(step.key.clone(), planned_revision(step)))
                    .collect(),
                success: writes.iter().map(|step| operation(step)).collect(),
                failure: Vec::new(),
            };
            let error = match self.client.txn(request).await {
                Ok(response) if response.succeeded => {
                    for step in writes {
                        step.revision = response.header.map(|header| header.revision);
                    }
                    return Ok(end);
                }
                Ok(_) => {
                    // If no key differs, one was created and deleted again. Bisect to find it.
                    if !self.withdraw_changed(&mut writes).await? {
                        match &mut writes[..] {
                            [step] => step.action = Action::Conflict(Conflict::ConcurrentWrite),
                            _ => end /= 2,
                        }
                    }
                    continue;
                }
                Err(error) => error,
            };
            match (error.status(), &mut writes[..]) {
                (Some(status), [_, _, ..]) if status.message == TOO_MANY_OPS => {
                    self.max_ops = writes.len() / 2;
                }
                (Some(status), [step]) if is_too_large(status) => {
                    step.action = Action::Conflict(Conflict::TooLarge);
                }
                (Some(status), _) if is_too_large(status) => {
                    self.max_bytes = writes.iter().map(|step| size(step)).sum::<usize>() / 2;
                }
                (Some(status), [step]) if status.message == LEASE_NOT_FOUND && step.lease != 0 => {
                    step.expire_lease(self.options);
                }
                // The error does not name the lease, so bisect.
                (Some(status), [_, _, ..]) if status.message == LEASE_NOT_FOUND => end /= 2,
                _ => return Err(error.into()),
            }
        }
    }

    /// The number of leading steps whose writes fit in one transaction. The first write always fits.
    fn fitting(&self, steps: &[Step]) -> usize {
        let (mut ops, mut bytes) = (0, 0);
        let excess = steps.iter().position(|step| {
            if !step.action.is_write() {
                return false;
            }
            ops += 1;
            bytes += size(step);
            ops > 1 && (ops > self.max_ops || bytes > self.max_bytes)
        });
        excess.unwrap_or(steps.len())
    }

    /// After a failed guard, withdraws the writes whose keys have changed. Returns whether there were any.
    async fn withdraw_changed(&self, writes: &mut [&mut Step]) -> Result<bool, Error> {
        let mut has_found_one = false;
        for step in writes {
            let current = self.client.get(step.key.clone()).await?.kvs.pop();
            if current.as_ref().map_or(0, |pair| pair.mod_revision) != planned_revision(step) {
                has_found_one = true;
                step.current = current;
                step.action = if step.is_restored() {
                    Action::Unchanged
                } else {
                    Action::Conflict(Conflict::ConcurrentWrite)
                };
            }
        }
        Ok(has_found_one)
    }
}

/// The mod revision that the plan saw, or 0 for a missing key.
fn planned_revision(step: &Step) -> i64 {
    step.current.as_ref().map_or(0, |pair| pair.mod_revision)
}

fn operation(step: &Step) -> RequestOp {
    match &step.old {
        Some(old) => PutRequest {
            lease: step.lease,
            ..put(step.key.clone(), old.value.clone())
        }
        .operation(),
        None => delete(step.key.clone()).operation(),
    }
}

fn size(step: &Step) -> usize {
    OVERHEAD_BYTES + 2 * step.key.len() + step.old.as_ref().map_or(0, |old| old.value.len())
}

/// Matches the server's request limit, and gRPC's message limit on either side.
fn is_too_large(status: &Status) -> bool {
    status.message == "etcdserver: request is too large"
        || status.message.contains("message larger than max")
}
