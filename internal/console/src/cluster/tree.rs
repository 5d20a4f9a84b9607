//! Keys as a tree: what stands directly below a prefix.
//!
//! A folder may hold a million keys. Once one of them was seen, the next request begins behind the folder's end, so that
//! a page costs a request for each of its folders and none for what they hold.
use bytes::Bytes;
use varve_client::proto::etcdserverpb::RangeRequest;
use varve_client::proto::mvccpb::KeyValue;
use varve_client::{Client, Error, prefix_end};

/// Keys that one request asks for. A few more than needed cost less than another request.
const KEYS: i64 = 64;
/// The same where the last answer was of one folder: the next one probably is, too.
const FEW_KEYS: i64 = 4;
/// Requests for one page. Servers may count the whole range for each: then a page ends early, and the next goes on.
const MAX_REQUESTS: usize = 400;

/// What stands directly below a prefix.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Entry {
    /// All keys that begin with this.
    Folder(Bytes),
    /// One key, without its value.
    Key(KeyValue),
}

impl Entry {
    /// Where the keys behind it begin.
    fn end(&self) -> Bytes {
        match self {
            Self::Folder(prefix) => prefix_end(prefix),
            Self::Key(pair) => [&pair.key[..], b"\0"].concat().into(),
        }
    }
}

/// A part of the entries below a prefix.
#[derive(Clone, Debug, Default)]
pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    /// Where the next page begins; `None` at the end.
    pub(crate) next: Option<Bytes>,
}

/// The length of the folder's name that a key below `prefix` is in; `None` if it stands directly below. Separators that
/// come first belong to the name: `/registry/pods` is in `/registry/`.
fn folder_length(key: &[u8], prefix: usize, separator: u8) -> Option<usize> {
    let below = key.get(prefix..)?;
    let name = below.iter().position(|byte| *byte != separator)?;
    let end = below[name..].iter().position(|byte| *byte == separator)?;
    Some(prefix + name + end + 1)
}

/// Collects a page, request by request.
#[derive(Debug)]
struct Lister {
    prefix: Bytes,
    separator: u8,
    /// Where the next request begins.
    from: Bytes,
    end: Bytes,
    entries: Vec<Entry>,
    limit: usize,
    /// Keys to ask for next.
    keys: i64,
}

impl Lister {
    /// Lists what is below `prefix`, from the key `from` on if that is given.
    fn new(prefix: Bytes, from: Option<Bytes>, separator: u8, limit: usize) -> Self {
        let start = if prefix.is_empty() {
            Bytes::from_static(b"\0")
        } else {
            prefix.clone()
        };
        Self {
            from: from.unwrap_or_default().max(start),
            end: prefix_end(&prefix),
            prefix,
            separator,
            entries: Vec::new(),
            limit,
            keys: KEYS,
        }
    }

    /// Takes the first keys from `self.from` on; `is_last` if there are no others. Returns the page once it is complete.
    fn take(&mut self, keys: Vec<KeyValue>, is_last: bool) -> Option<Page> {
        let mut inside: Option<Bytes> = None;
        let before = self.entries.len();
        for pair in keys {
            if inside
                .as_ref()
                .is_some_and(|folder| pair.key.starts_with(folder))
            {
                continue;
            }
            if self.entries.len() == self.limit {
                return Some(self.page(Some(pair.key)));
            }
            let folder = folder_length(&pair.key, self.prefix.len(), self.separator);
            inside = folder.map(|length| pair.key.slice(..length));
            self.entries.push(match &inside {
                Some(folder) => Entry::Folder(folder.clone()),
                None => Entry::Key(pair),
            });
        }
        let next = self.entries.last().map(Entry::end);
        let is_at_end =
            |next: &Bytes| &next[..] == b"\0" || (&self.end[..] != b"\0" && *next >= self.end);
        match next {
            Some(next) if !is_last && !is_at_end(&next) => {
                self.from = next;
                let is_one = self.entries.len() == before + 1;
                self.keys = if is_one { FEW_KEYS } else { KEYS };
                None
            }
            _ => Some(self.page(None)),
        }
    }

    fn page(&mut self, next: Option<Bytes>) -> Page {
        Page {
            entries: std::mem::take(&mut self.entries),
            next,
        }
    }
}

/// Up to `limit` entries below `prefix`, from the key `from` on if that is given.
pub(crate) async fn list(
    client: &Client,
    prefix: &Bytes,
    from: Option<Bytes>,
    separator: u8,
    limit: usize,
) -> Result<Page, Error> {
    let mut lister = Lister::new(prefix.clone(), from, separator, limit);
    for _ in 0..MAX_REQUESTS {
        let request = RangeRequest {
            key: lister.from.clone(),
            range_end: lister.end.clone(),
            limit: lister.keys,
            keys_only: true,
            serializable: true,
            ..RangeRequest::default()
        };
        let answer = client.range(request).await?;
        if let Some(page) = lister.take(answer.kvs, !answer.more) {
            return Ok(page);
        }
    }
    let next = Some(lister.from.clone());
    Ok(lister.page(next))
}

/// How many keys begin with `prefix`.
pub(crate) async fn count(client: &Client, prefix: &Bytes) -> Result<i64, Error> {
    let request = RangeRequest {
        count_only: true,
        serializable: true,
        ..varve_client::range_prefix(prefix.clone())
    };
    Ok(client.range(request).await?.count)
}

#[cfg(test)]
mod tests;
