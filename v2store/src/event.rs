//! The results of operations, which clients, watchers and the event history receive.
use crate::node::Node;

mod json;

/// The operation that produced an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A read.
    Get,
    /// A write to a path that was required not to exist.
    Create,
    /// An unconditional write.
    Set,
    /// A change to the value or TTL of an existing path.
    Update,
    /// An unconditional delete.
    Delete,
    /// A conditional write whose comparison succeeded.
    CompareAndSwap,
    /// A conditional delete whose comparison succeeded.
    CompareAndDelete,
    /// A delete because the TTL expired.
    Expire,
}

impl Action {
    const ALL: [Self; 8] = [
        Self::Get,
        Self::Create,
        Self::Set,
        Self::Update,
        Self::Delete,
        Self::CompareAndSwap,
        Self::CompareAndDelete,
        Self::Expire,
    ];

    /// Returns the name in the JSON field `action`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Create => "create",
            Self::Set => "set",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::CompareAndSwap => "compareAndSwap",
            Self::CompareAndDelete => "compareAndDelete",
            Self::Expire => "expire",
        }
    }
}

/// The result of an operation.
///
/// ```
/// use varve_v2store::{Content, Expiry, Store, Time};
///
/// let now = Time::from_unix_nanos(0);
/// let event = Store::new().set("/1/foo", Content::Value("bar".into()), Expiry::NEVER, now)?;
/// assert!(event.is_created());
/// assert_eq!(
///     String::from_utf8_lossy(&event.to_json("/1")),
///     r#"{"action":"set","node":{"key":"/foo","value":"bar","modifiedIndex":1,"createdIndex":1}}"#
/// );
/// # Ok::<(), varve_v2store::Error>(())
/// ```
#[derive(Debug)]
pub struct Event {
    /// The kind of operation.
    pub action: Action,
    /// The key or directory after the operation.
    pub node: Node,
    /// The key or directory before a write, if it existed.
    pub prev_node: Option<Node>,
    /// Whether the operation only refreshed the TTL. Watchers are not notified of refreshes.
    pub refresh: bool,
    /// The store index after the operation.
    pub etcd_index: u64,
}

impl Event {
    /// Returns whether the operation created the path, in which case the HTTP status is 201.
    pub fn is_created(&self) -> bool {
        self.action == Action::Create || self.action == Action::Set && self.prev_node.is_none()
    }

    /// The index that the operation has in the history.
    pub(crate) fn index(&self) -> u64 {
        self.node.modified_index
    }
}
