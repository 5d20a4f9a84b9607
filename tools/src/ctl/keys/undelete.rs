//! `undelete`: puts back the keys that `etcd-dump-wal --deleted` has recovered.
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use serde::Deserialize;
use varve_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use varve_client::proto::etcdserverpb::request_op::Request;
use varve_client::proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};
use varve_client::{Client, Error};
use varve_proto::rpc::RpcError;

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{Format, say};
use crate::go_text::go_quoted;
use crate::id::Id;

#[derive(Debug, Args)]
pub(crate) struct Undelete {
    /// Output of `etcd-dump-wal --deleted`, or - for standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Replace the value of keys that exist again.
    #[arg(long)]
    overwrite: bool,
    /// Also restore values that the WAL could not confirm.
    #[arg(long)]
    unconfirmed: bool,
    /// Restore keys whose lease has expired or was revoked. They get no lease and never expire.
    #[arg(long)]
    detach_expired_leases: bool,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Line {
    Deleted {
        key: Text,
        value: Text,
        lease: Option<String>,
        confirmed: bool,
    },
    /// From `--skip-corrupt`.
    Gap,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Text {
    Plain(String),
    Binary { hex: String },
}

impl Text {
    fn into_bytes(self) -> Result<Bytes, String> {
        let hex = match self {
            Self::Plain(text) => return Ok(text.into()),
            Self::Binary { hex } => hex,
        };
        let digit = |digit: &u8| char::from(*digit).to_digit(16);
        let bytes = hex.as_bytes().chunks(2).map(|pair| match pair {
            [high, low] => u8::try_from(digit(high)? << 4 | digit(low)?).ok(),
            _ => None,
        });
        (bytes.collect::<Option<Bytes>>()).ok_or_else(|| "invalid hexadecimal text".to_owned())
    }
}

/// The put that a line describes, and whether it is confirmed.
fn parse(line: &[u8]) -> Result<Option<(PutRequest, bool)>, String> {
    let parsed = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    let Line::Deleted {
        key,
        value,
        lease,
        confirmed,
    } = parsed
    else {
        return Ok(None);
    };
    let lease = lease.map_or(Ok(Id(0)), |lease| lease.parse())?;
    let put = PutRequest {
        key: key.into_bytes()?,
        value: value.into_bytes()?,
        lease: lease.0.cast_signed(),
        ..PutRequest::default()
    };
    if put.key.is_empty() {
        return Err("the key is empty".to_owned());
    }
    Ok(Some((put, confirmed)))
}

impl Undelete {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        context.form.require("undelete", &[Format::Simple])?;
        let puts = self.read().map_err(|error| {
            let text = format!("failed to read {}: {error}", self.file.display());
            Failure::new(Exit::Input, text)
        })?;
        let client = context.client()?;
        let (total, mut restored) = (puts.len(), 0);
        for (put, is_confirmed) in puts {
            let key = go_quoted(&put.key);
            let skipped = if is_confirmed || self.unconfirmed {
                checked(&client, self.restore(&client, put).await).map_err(|mut failure| {
                    let cause = failure.message.take().unwrap_or_default();
                    failure.message = Some(format!("failed to restore {key}: {cause}"));
                    failure
                })?
            } else {
                Some("its value is unconfirmed (--unconfirmed)")
            };
            restored += usize::from(skipped.is_none());
            match skipped {
                None => say(format_args!("restored {key}"))?,
                Some(reason) => say(format_args!("skipped {key}: {reason}"))?,
            }
        }
        say(format_args!("Restored {restored} of {total} keys"))?;
        let cause = match total - restored {
            _ if total == 0 => "the input lists no keys".to_owned(),
            0 => return Ok(()),
            skipped => format!("skipped {skipped} of {total} keys"),
        };
        let text = format!("failed to undelete: {cause}");
        Err(Failure::new(Exit::Error, text))
    }

    /// Parses all input first, so that an invalid line changes nothing.
    fn read(&self) -> io::Result<Vec<(PutRequest, bool)>> {
        let input: Box<dyn BufRead> = if self.file.as_os_str() == "-" {
            Box::new(io::stdin().lock())
        } else {
            Box::new(BufReader::new(std::fs::File::open(&self.file)?))
        };
        let mut puts = Vec::new();
        for (number, line) in (1_u64..).zip(input.split(b'\n')) {
            let invalid = |cause| {
                io::Error::other(format!(
                    "line {number} is not from `etcd-dump-wal --deleted`: {cause}"
                ))
            };
            match line?.trim_ascii() {
                [] => {}
                line => puts.extend(parse(line).map_err(invalid)?),
            }
        }
        Ok(puts)
    }

    /// Returns why the key was skipped.
    async fn restore(
        &self,
        client: &Client,
        mut put: PutRequest,
    ) -> Result<Option<&'static str>, Error> {
        let is_absent = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: put.key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Compare::default()
        };
        loop {
            let request = Some(Request::RequestPut(put.clone()));
            let txn = TxnRequest {
                compare: Vec::from_iter((!self.overwrite).then(|| is_absent.clone())),
                success: vec![RequestOp { request }],
                failure: Vec::new(),
            };
            match client.txn(txn).await {
                Ok(response) => {
                    return Ok((!response.succeeded).then_some("it exists (--overwrite)"));
                }
                Err(Error::Status(status))
                    if put.lease != 0 && status.message == RpcError::LeaseNotFound.text() =>
                {
                    if !self.detach_expired_leases {
                        return Ok(Some("its lease is gone (--detach-expired-leases)"));
                    }
                    put.lease = 0;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(line: &[u8]) {
    drop(parse(line));
}
