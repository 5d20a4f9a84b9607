//! A key or directory as clients see it.
use std::fmt;
use std::mem;
use std::ops::Deref;

use crate::text::Text;
use crate::time::Time;

/// A key or directory in a response or an event.
#[derive(Debug, Default)]
pub struct Node {
    /// The absolute path, including the namespace: a client's `/foo` is `/1/foo`.
    pub key: Text,
    /// The value, or `None` for a directory or a deleted key.
    pub value: Option<Text>,
    /// Whether this is a directory.
    pub dir: bool,
    /// The expiration time, or `None` if there is no TTL.
    pub expiration: Option<Time>,
    /// The remaining TTL at the time of the event, in seconds, rounded up. It is 0 if there is no TTL.
    pub ttl: i64,
    /// A directory's children, in name order. Only reads fill this in.
    pub nodes: Nodes,
    /// The store index at which the node was last modified.
    pub modified_index: u64,
    /// The store index at which the node was created.
    pub created_index: u64,
}

/// The children of a directory. Dereferences to a slice of [`Node`].
///
/// `Drop` and `Debug` do not recurse, so deep nesting cannot overflow the stack.
#[derive(Default)]
pub struct Nodes(Vec<Node>);

impl Nodes {
    pub(crate) fn push(&mut self, node: Node) {
        self.0.push(node);
    }
}

impl Deref for Nodes {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.0
    }
}

impl<'a> IntoIterator for &'a Nodes {
    type Item = &'a Node;
    type IntoIter = std::slice::Iter<'a, Node>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        let mut rest = mem::take(&mut self.0);
        while let Some(mut node) = rest.pop() {
            rest.append(&mut node.nodes.0);
        }
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|n| &n.key)).finish()
    }
}
