//! Applying Raft requests.
use std::sync::Arc;

use super::Store;
use super::set::is_read_only;
use crate::entry::Entry;
use crate::error::{Code, Error};
use crate::event::Event;
use crate::path;
use crate::request::Request;
use crate::text::Text;
use crate::time::Time;
use crate::write::{Content, Expected, Expiry};

/// Where a cluster keeps the version that its members have agreed on.
const VERSION: &str = "/0/version";

impl Store {
    /// Applies a committed request, and returns the event for its client. A `SYNC` has no client, and returns `None`.
    ///
    /// As in etcd, the method and the conditions select the operation. If a `PUT` writes a member's attributes or the
    /// cluster version, the caller must also update its membership.
    ///
    /// ```
    /// use varve_v2store::{Request, Store, Time};
    ///
    /// let put = Request {
    ///     method: "PUT".into(),
    ///     path: "/1/foo".into(),
    ///     value: "bar".into(),
    ///     ..Request::default()
    /// };
    /// let event = Store::new().apply(&put, Time::from_unix_nanos(0))?.expect("a PUT has an answer");
    /// assert_eq!(event.etcd_index, 1);
    /// # Ok::<(), varve_v2store::Error>(())
    /// ```
    pub fn apply(&mut self, request: &Request, now: Time) -> Result<Option<Arc<Event>>, Error> {
        let path = &request.path;
        let value = || request.value.clone();
        let expires = match request.expiration {
            0 => None,
            nanos => Some(Time::from_unix_nanos(nanos)),
        };
        let expiry = Expiry {
            time: expires,
            refresh: request.refresh.unwrap_or_default(),
        };
        let content = || {
            if request.dir {
                Content::Dir
            } else {
                Content::Value(value())
            }
        };
        let expected = expected(request);
        let event = match request.method.as_bytes() {
            b"PUT" => match (request.prev_exist, &expected) {
                (Some(false), _) => self.create(path, content(), expires, now)?,
                (_, Some(expected)) => {
                    self.compare_and_swap(path, expected, value(), expiry, now)?
                }
                (Some(true), None) => {
                    self.refuse_dir(path, &request.value)?;
                    self.update(path, value(), expiry, now)?
                }
                (None, None) => self.set(path, content(), expiry, now)?,
            },
            b"POST" => self.create_in_order(path, content(), expires, now)?,
            b"DELETE" => match &expected {
                Some(expected) => self.compare_and_delete(path, expected, now)?,
                None => self.delete(path, request.dir, request.recursive, now)?,
            },
            b"QGET" => Arc::new(self.get(path, request.recursive, now)?),
            b"SYNC" => {
                self.delete_expired(Time::from_unix_nanos(request.time), now);
                return Ok(None);
            }
            _ => {
                let cause = "etcdserver: unknown method";
                return Err(Error::new(Code::RaftInternal, cause, 0));
            }
        };
        Ok(Some(event))
    }

    /// etcd 3.5 gives no directory a new TTL, and 3.4 does. Members must agree, so the version that the cluster has
    /// agreed on decides.
    fn refuse_dir(&mut self, path: &Text, value: &Text) -> Result<(), Error> {
        let path = path::clean(path.as_bytes());
        let is_dir = self.entry(&path).is_some_and(Entry::is_dir);
        if !is_dir || is_read_only(&path) || !value.is_empty() || !self.is_at_least_35() {
            return Ok(());
        }
        // A success in etcd's books.
        self.stats.updates.count(true);
        let path = String::from_utf8_lossy(&path);
        let cause = format!("nodePath {path} : Not a file ()");
        Err(Error::new(Code::RaftInternal, &*cause, 0))
    }

    fn is_at_least_35(&self) -> bool {
        let version = self
            .entry(VERSION)
            .and_then(|entry| entry.value()?.to_str());
        let mut parts = version.unwrap_or_default().split('.');
        let mut next = || parts.next()?.parse::<u32>().ok();
        (next(), next()) >= (Some(3), Some(5))
    }
}

/// The condition of a request, if it has one.
fn expected(request: &Request) -> Option<Expected> {
    let expected = Expected {
        value: Some(&request.prev_value)
            .filter(|value: &&Text| !value.is_empty())
            .cloned(),
        modified_index: Some(request.prev_index).filter(|index| *index != 0),
    };
    (expected != Expected::default()).then_some(expected)
}
