//! Requests of the v2 API in the log: what they do to the store.
//!
//! Source: etcd 3.4 `etcdserver/apply_v2.go`.
use varve_proto::raftpb::{Entry, EntryType};
use varve_raftnode::membership::Attributes;
use varve_raftnode::{Bootstrapped, Fatal};
use varve_v2store::{Request, Store, Time};

use super::compat::{Minor, may_serve_v2, minor};
use super::entry::{self, normal_data};
use super::outcome::Applied;
use super::request::is_put;
use super::state::Applier;
use super::v2_store::has_user_data;

/// What members write for themselves, in the form of a client's request.
#[derive(Debug, PartialEq, Eq)]
enum OwnWrite {
    /// The version that the cluster agrees on.
    Version,
    /// Name and URLs of the member with this id.
    Attributes(u64),
}

impl OwnWrite {
    fn of(request: &Request) -> Option<Self> {
        let is_plain = request.prev_exist.is_none()
            && request.prev_index == 0
            && request.prev_value.is_empty();
        if request.method != "PUT" || !is_plain {
            return None;
        }
        let path = request.path.to_str()?;
        if path == "/0/version" {
            return Some(Self::Version);
        }
        let id = path
            .strip_prefix("/0/members/")?
            .strip_suffix("/attributes")?;
        u64::from_str_radix(id, 16).ok().map(Self::Attributes)
    }
}

impl Applier {
    /// Carries out a request of the v2 API.
    pub(super) fn v2_request(&mut self, entry: &Entry, request: &Request) -> Result<(), Fatal> {
        let applied = match OwnWrite::of(request) {
            Some(OwnWrite::Version) => {
                self.set_version(entry, &request.value.to_string_lossy())?;
                Applied::Empty
            }
            Some(OwnWrite::Attributes(id)) => {
                let attributes: Attributes = serde_json::from_slice(request.value.as_bytes())
                    .map_err(|e| {
                        format!(
                            "failed to parse the member attributes in entry {}: {e}",
                            entry.index
                        )
                    })?;
                self.set_attributes(entry, id, &attributes)?;
                Applied::Empty
            }
            None => {
                let now = (self.local.clock)();
                let outcome = self.parts.v2.write().apply(request, now);
                self.advance(entry);
                self.last_v2_request = entry.index;
                self.cover_v2_requests(entry);
                Applied::V2(outcome)
            }
        };
        self.parts.waiters.complete(request.id, Ok(applied));
        Ok(())
    }

    /// etcd 3.6 and later panic at a client's v2 request, even a read, so a snapshot must replace that part of the log.
    /// While an older member can still propose more of them, only a restart takes one.
    pub(super) fn cover_v2_requests(&mut self, entry: &Entry) {
        if self.last_v2_request > self.incompatible_until
            && !self.local.compat.has_v2_api()
            && !(self.is_new(entry.index) && may_serve_v2(self.parts.cluster.read().version()))
        {
            self.incompatible_until = self.last_v2_request;
            self.request_snapshot();
        }
    }
}

/// Whether the snapshot's v2 store has keys once the entries of `log` are applied to it.
pub fn has_v2_keys_after(mut v2: Store, log: &Bootstrapped) -> varve_raftnode::Result<bool> {
    for entry in log.entries(0..u64::MAX) {
        if let Some(request) = request_in(&entry?) {
            drop(v2.apply(&request, Time::UNIX_EPOCH));
        }
    }
    Ok(has_user_data(&v2))
}

/// Whether `entry` can change the v2 store, which also records the members and the cluster version.
pub fn changes_v2(entry: &Entry) -> bool {
    let Some(data) = normal_data(entry) else {
        return entry.r#type() != EntryType::EntryNormal;
    };
    !is_put(data)
        && match entry::v3(data).map(|asked| asked.request) {
            Ok(entry::Request::Other(other)) => {
                other.v2.is_some() || Applier::is_membership(&other)
            }
            Ok(_) => false,
            Err(_) => entry::header(data).is_none(),
        }
}

/// The highest cluster version that the entries after `applied` set.
pub fn highest_version_after(
    log: &Bootstrapped,
    applied: u64,
) -> varve_raftnode::Result<Option<Minor>> {
    log.entries(applied.saturating_add(1)..u64::MAX)
        .try_fold(None, |highest, entry| Ok(version_in(&entry?).max(highest)))
}

/// The cluster version that `entry` sets, as a v2 or a v3 request.
fn version_in(entry: &Entry) -> Option<Minor> {
    if let Some(request) = request_in(entry) {
        let is_version = OwnWrite::of(&request) == Some(OwnWrite::Version);
        return minor(request.value.to_str().filter(|_| is_version)?);
    }
    match entry::v3(normal_data(entry)?).ok()?.request {
        entry::Request::Other(request) => minor(&request.cluster_version_set?.ver),
        _ => None,
    }
}

/// The v2 request that `entry` holds, if any.
pub fn request_in(entry: &Entry) -> Option<Request> {
    let data = normal_data(entry)?;
    match entry::v3(data).map(|asked| asked.request) {
        Ok(entry::Request::Other(request)) if request.v2.is_some() => entry::v2_inside(data).ok(),
        Err(_) if entry::header(data).is_none() => entry::v2(data).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_writes_of_members_are_their_own() {
        let put = |path: &str| Request {
            method: "PUT".into(),
            path: path.into(),
            ..Request::default()
        };
        let of = |request| OwnWrite::of(&request);
        assert_eq!(of(put("/0/version")), Some(OwnWrite::Version));
        let path = "/0/members/8e9e05c52164694d/attributes";
        let id = 0x8e9e_05c5_2164_694d;
        assert_eq!(of(put(path)), Some(OwnWrite::Attributes(id)));
        for other in [
            "/1/0/version",
            "/0/members/x/attributes",
            "/0/members/1/raftAttributes",
        ] {
            assert_eq!(of(put(other)), None, "{other}");
        }
        let conditional = Request {
            prev_exist: Some(false),
            ..put("/0/version")
        };
        assert_eq!(of(conditional), None);
        let read = Request {
            method: "QGET".into(),
            ..put("/0/version")
        };
        assert_eq!(of(read), None);
    }
}
