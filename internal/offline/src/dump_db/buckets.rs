//! Names of buckets, and what is in one.
use anyhow::{Context as _, Result, bail, ensure};
use prost::Message as _;
use serde_json::json;
use varve_backend_btree::Element;
use varve_mvcc::schema;
use varve_proto::mvccpb::KeyValue;

use super::args::Iterate;
use super::file::DbFile;
use super::rows::Rows;
use super::summary::Summary;
use super::{decode, nested, user};
use crate::console::Console;
use crate::go_text::printable;
use crate::json_text::bytes_value;
use crate::objects;

/// Prints the names of all buckets.
pub(super) fn list(file: &DbFile, json: bool, console: &mut Console<'_>) -> Result<bool> {
    if json {
        let summary = Summary::read(file, None)?;
        for bucket in &summary.buckets {
            writeln!(console.out, "{}", bucket.json())?;
        }
        return match summary.flaw {
            None => Ok(true),
            Some(flaw) => console.complain(&flaw).map(|()| false),
        };
    }
    for name in file.look(|snapshot| snapshot.buckets())? {
        match printable(&name) {
            Some(text) => writeln!(console.out, "{text}")?,
            None => writeln!(console.out, "{}", nested::describe(&[name]))?,
        }
    }
    Ok(true)
}

/// Prints the pairs of a bucket, last first. On damage, all that come before it.
pub(super) fn iterate(file: &DbFile, args: &Iterate, console: &mut Console<'_>) -> Result<bool> {
    let path = nested::parse(&args.bucket, args.hex)?;
    let bucket = &path.join(&b'/')[..];
    let mut filter = args.objects.filter();
    ensure!(
        !filter.is_set() || bucket == schema::KEY.as_bytes(),
        "--kind and --namespace apply only to the bucket \"key\""
    );
    let names = file.look(|snapshot| snapshot.buckets())?;
    let is_top_level = path.len() == 1 && names.iter().any(|name| name == bucket);
    // The damage of a top-level bucket is reported after the pairs that precede it.
    let nested::Found { path, mut elements } =
        match nested::find(file, &path, args.hex, !is_top_level) {
            Ok(Some(found)) => found,
            _ if is_top_level => nested::Found::default(),
            Ok(None) => bail!("got nil bucket for {}", args.bucket),
            Err(error) => return Err(error),
        };
    for name in elements.iter().filter_map(nested::bucket_name) {
        let path = [&path[..], std::slice::from_ref(name)].concat();
        console.note(&format_args!("nested bucket {}", nested::describe(&path)))?;
    }
    elements.retain(|element| nested::bucket_name(element).is_none());
    let mut rows = Rows::new(file, bucket);
    let mut next = || match elements.pop() {
        Some(Element::Pair(key, value)) => Ok(Some((key, value))),
        _ if is_top_level => rows.next(),
        _ => Ok(None),
    };
    let mut left = match args.limit {
        0 => u64::MAX,
        limit => limit,
    };
    let masks_hashes = bucket == schema::AUTH_USERS.as_bytes() && !args.show_password_hashes;
    while let Some((key, mut value)) = next()? {
        if masks_hashes && !(args.decode && decode::text(bucket, &key, &value).is_some()) {
            value = user::mask_hash(&value);
        }
        if filter.is_set() {
            let row = KeyValue::decode(value.clone()).context("failed to decode a row")?;
            // A deletion has no value.
            if !filter.selects(&row.key, Some(&row.value[..]).filter(|it| !it.is_empty())) {
                continue;
            }
        }
        if args.json {
            let mut object = json!({"bucket": bytes_value(bucket), "key": bytes_value(&key)});
            match args
                .decode
                .then(|| decode::json(bucket, &key, &value))
                .flatten()
            {
                Some(decoded) => object = decoded,
                None => object["value"] = bytes_value(&value),
            }
            let is_alarm = args.decode && bucket == schema::ALARM.as_bytes();
            if let Some((alarm, member)) = is_alarm.then(|| decode::alarm(&key)).flatten() {
                object["alarm"] = json!(alarm);
                object["member_id"] = json!(member);
            }
            writeln!(console.out, "{object}")?;
        } else {
            let decoded = args.decode.then(|| decode::text(bucket, &key, &value));
            let line = decoded
                .flatten()
                .unwrap_or_else(|| decode::plain(&key, &value));
            writeln!(console.out, "{line}")?;
        }
        left -= 1;
        if left == 0 {
            break;
        }
    }
    objects::is_complete(&filter, console)
}
