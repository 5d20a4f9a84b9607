//! Gives each audited request exactly one record, however it ends.
use varve_machine::apply::{Applied, OpApplied};
use varve_proto::rpc::{Code, Status};

use crate::member::core::Core;
use crate::observe::audit::{Outcome, Record, Subject};
use crate::observe::load::Client;
use crate::runtime::unix_ms;

#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// What the audit log will record. It is set only if there is one.
    pub(crate) subject: Option<Subject>,
    /// The revision that the request created.
    pub(super) revision: Option<i64>,
    /// Whether it is waiting for admission. It stays set if the caller leaves meanwhile.
    pub(super) is_waiting: bool,
}

/// How a request ended.
#[derive(Clone, Copy)]
pub(super) enum End<'a> {
    Applied(&'a Applied),
    Succeeded,
    Failed(&'a Status),
    Dropped,
}

impl Audit {
    /// Only the first call writes a record.
    pub(super) fn record(&mut self, core: &Core, client: Option<&Client>, end: End<'_>) {
        if self.subject.is_some()
            && let Some((subject, log)) = self.subject.take().zip(core.audit())
        {
            let record = Record {
                client,
                subject,
                revision: self.revision,
                outcome: self.outcome(end),
            };
            log.record(unix_ms(), &record);
        }
    }

    fn outcome(&self, end: End<'_>) -> Outcome {
        match end {
            End::Applied(Applied::Txn(txn)) => {
                let nested = txn.responses.iter().filter_map(|op| match op {
                    OpApplied::Txn { succeeded, .. } => Some(*succeeded),
                    _ => None,
                });
                Outcome::Txn(txn.succeeded, nested.collect())
            }
            // The cause of a v2 error can quote values.
            End::Applied(Applied::V2(Err(error))) => {
                Outcome::Failed(Status::unknown(error.code.message()))
            }
            End::Applied(_) | End::Succeeded => Outcome::Ok,
            End::Failed(status) => match status.code() {
                Code::Unavailable | Code::DeadlineExceeded | Code::Canceled => Outcome::Unknown,
                _ => Outcome::Failed(status.clone()),
            },
            End::Dropped if self.is_waiting => Outcome::Failed(Status::new(
                Code::Canceled,
                "canceled before it was admitted",
            )),
            End::Dropped => Outcome::Unknown,
        }
    }
}
