//! The keys and values that clients write. Every write has a unique number, which determines both.

use std::collections::BTreeSet;

use memchr::memmem;

pub(crate) type Write = u32;
pub(crate) type Writes = BTreeSet<Write>;

const MARKER: &str = "drill-value-";
const DIGITS: usize = 6;
pub(crate) const AGED: &str = "aged/";
/// The first key after all that start with [`AGED`].
pub(crate) const AGED_END: &str = "aged0";
/// A soak overwrites this key to fill files.
pub(crate) const PADDING_KEY: &str = "padding";

pub(crate) fn padding() -> String {
    "x".repeat(64 << 10)
}

/// A key that is overwritten and deleted to age a database.
pub(crate) fn aged_key(number: u32) -> String {
    format!("{AGED}{number}")
}

pub(crate) fn is_aged(key: &str) -> bool {
    key.starts_with(AGED)
}

pub(crate) fn aged_value(key: &str, bytes: usize) -> String {
    let mut value = key.repeat(bytes / key.len() + 1);
    value.truncate(bytes);
    value
}

pub(crate) fn key(write: Write) -> String {
    format!("key/{write:0DIGITS$}")
}

/// A leased key is a numbered write too, but it can disappear.
pub(crate) fn lease_key(write: Write) -> String {
    format!("lease/{write}")
}

pub(crate) fn lease_value(write: Write) -> String {
    format!("held-{write}")
}

/// The ID 0 means that there is no lease.
pub(crate) fn lease_id(write: Write) -> u32 {
    write + 1
}

pub(crate) fn parse_key(text: &str) -> Option<Write> {
    parse(text, key)
}

pub(crate) fn parse_lease_key(text: &str) -> Option<Write> {
    parse(text, lease_key)
}

fn parse(text: &str, format: fn(Write) -> String) -> Option<Write> {
    let write = text.split_once('/')?.1.parse().ok()?;
    (format(write) == text).then_some(write)
}

/// The filler is random so that compression usually leaves the value searchable.
pub(crate) fn value(write: Write) -> String {
    let mut rng = fastrand::Rng::with_seed(write.into());
    let filler: String = (0..60).map(|_| rng.alphanumeric()).collect();
    format!("{MARKER}{write:0DIGITS$}-{filler}-ok")
}

/// A wrong value of the same length. It differs between members, so forgeries never agree with each other.
pub(crate) fn forged_value(write: Write, member: char) -> String {
    let mut value = value(write);
    value.replace_range(value.len() - 2.., &format!("!{member}"));
    value
}

/// The writes whose values occur in `bytes`.
pub(crate) fn writes_in(bytes: &[u8]) -> Writes {
    let number = |at: usize| {
        let digits = bytes.get(at + MARKER.len()..)?.get(..DIGITS)?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    };
    memmem::find_iter(bytes, MARKER)
        .filter_map(number)
        .collect()
}
