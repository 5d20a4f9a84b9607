//! The conditions of a transaction: `mod("key") > "0"`.
use varve_client::proto::etcdserverpb::Compare;
use varve_client::proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use crate::ctl::failure::{Exit, Failure};
use crate::flags::values;
use crate::go_text::{go_quoted, go_unquoted};

/// What stands behind the opening parenthesis, as far as it can be read.
#[derive(Debug, Default)]
struct Parts<'a> {
    key: Vec<u8>,
    operator: &'a str,
    value: Option<Vec<u8>>,
}

impl<'a> Parts<'a> {
    /// Reads `"key") > "value"`.
    fn read(text: &'a str) -> Self {
        let mut parts = Self::default();
        let Some((key, rest)) = go_unquoted(text.trim_start()) else {
            return parts;
        };
        parts.key = key;
        let Some(rest) = rest.strip_prefix(')') else {
            return parts;
        };
        let rest = rest.trim_start();
        let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        let (operator, rest) = rest.split_at(end);
        parts.operator = operator;
        parts.value = go_unquoted(rest.trim_start()).map(|(value, _)| value);
        parts
    }
}

/// Reads a condition.
pub(super) fn parse(line: &str) -> Result<Compare, Failure> {
    let wrong = |text: String| Failure::new(Exit::Input, text);
    let malformed = |why: &str| wrong(format!("malformed comparison: {line}{why}"));
    let (target, rest) = line.split_once('(').ok_or_else(|| malformed(""))?;
    let parts = Parts::read(rest);
    let Some(value) = parts.value else {
        let (key, operator) = (go_quoted(&parts.key), parts.operator);
        return Err(malformed(&format!("; got {target}({key}) {operator} \"\"")));
    };
    let number = |read: fn(&str) -> Result<i64, String>| {
        let text = String::from_utf8_lossy(&value);
        read(&text).map_err(|_| wrong(format!("invalid txn compare request: {line}")))
    };
    let (target, union) = match target {
        "ver" | "version" => {
            let number = number(values::int)?;
            (CompareTarget::Version, TargetUnion::Version(number))
        }
        "c" | "create" => {
            let number = number(values::int)?;
            (CompareTarget::Create, TargetUnion::CreateRevision(number))
        }
        "m" | "mod" => {
            let number = number(values::int)?;
            (CompareTarget::Mod, TargetUnion::ModRevision(number))
        }
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.into())),
        "lease" => {
            let number = number(values::lease_id)?;
            (CompareTarget::Lease, TargetUnion::Lease(number))
        }
        other => return Err(malformed(&format!(" (unknown target {other})"))),
    };
    let result = match parts.operator {
        "=" => CompareResult::Equal,
        "!=" => CompareResult::NotEqual,
        ">" => CompareResult::Greater,
        "<" => CompareResult::Less,
        other => return Err(malformed(&format!(" (unknown operator {other})"))),
    };
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: parts.key.into(),
        target_union: Some(union),
        ..Compare::default()
    })
}

#[cfg(test)]
mod tests;
