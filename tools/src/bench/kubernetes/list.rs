//! A paginated list at one revision, as an API server reads it to fill or check its cache.

use bytes::Bytes;
use varve_client::proto::etcdserverpb::{RangeRequest, RangeResponse};
use varve_client::{Client, range_prefix};

use super::problem::Problem;
use super::table::{Table, Version};

/// A list in progress.
#[derive(Debug)]
pub(super) struct List {
    request: RangeRequest,
    /// The `count` that the next page must report.
    remaining: Option<i64>,
    objects: Table,
}

impl List {
    /// Revision 0 selects the latest revision at the time of the first page.
    pub(super) fn new(directory: Bytes, revision: i64, page_size: i64, capacity: usize) -> Self {
        Self {
            request: RangeRequest {
                revision,
                limit: page_size,
                ..range_prefix(directory)
            },
            remaining: None,
            objects: Table::new(capacity),
        }
    }

    /// Reads all pages, and returns the objects and their revision.
    pub(super) async fn read(mut self, client: Client) -> Result<(Table, i64), Problem> {
        while self.remaining != Some(0) {
            let page = client.range(self.request.clone()).await?;
            self.add(&page)?;
        }
        Ok((self.objects, self.request.revision))
    }

    fn add(&mut self, page: &RangeResponse) -> Result<(), String> {
        if self.request.revision == 0 {
            self.request.revision = page.header.as_ref().map_or(0, |header| header.revision);
        }
        let (revision, count) = (self.request.revision, page.count);
        let wrong = |problem: String| Err(format!("list at revision {revision}: {problem}"));
        if let Some(expected) = self.remaining.filter(|&expected| expected != count) {
            return wrong(format!("count is {count}, but {expected} keys remain"));
        }
        let length = i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
        if length != count.min(self.request.limit) || page.more != (count > length) {
            let more = page.more;
            return wrong(format!(
                "a page has {length} keys, count {count} and more={more}"
            ));
        }
        let mut previous: Option<&Bytes> = None;
        for pair in &page.kvs {
            let key = pair.key.escape_ascii();
            if previous.map_or(pair.key < self.request.key, |previous| {
                pair.key <= *previous
            }) {
                return wrong(format!("{key} is out of order"));
            }
            if pair.mod_revision > revision {
                return wrong(format!("{key} has revision {}", pair.mod_revision));
            }
            let number = self.objects.number_of(&pair.key)?;
            self.objects.update(number, Version::of(pair));
            previous = Some(&pair.key);
        }
        if let Some(last) = previous {
            self.request.key = key_after(last);
        }
        self.remaining = Some(count - length);
        Ok(())
    }
}

/// The smallest key that is greater than `key`.
pub(super) fn key_after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

#[cfg(test)]
mod tests;
