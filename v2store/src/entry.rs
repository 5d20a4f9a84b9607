//! Read-only access to the tree, for tools and for callers that keep their own data in the store.
use crate::text::Text;
use crate::time::Time;
use crate::tree::{Slot, Tree};

/// A borrowed view of a key or directory in the store.
///
/// ```
/// use varve_v2store::{Expiry, Store, Time};
///
/// let now = Time::from_unix_nanos(0);
/// let mut store = Store::new();
/// store.set("/1/colors/sky", "blue", Expiry::NEVER, now)?;
///
/// let colors = store.entry("/1/colors").expect("it was just made");
/// let names: Vec<_> = colors.children().map(|(name, _)| name.to_string()).collect();
/// assert_eq!(names, ["sky"]);
/// assert_eq!(store.entry("/1/colors/sky").unwrap().value().unwrap(), "blue");
/// # Ok::<(), varve_v2store::Error>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    tree: &'a Tree,
    id: usize,
}

impl<'a> Entry<'a> {
    pub(crate) fn new(tree: &'a Tree, id: usize) -> Self {
        Self { tree, id }
    }

    /// Returns the absolute path.
    pub fn path(self) -> &'a Text {
        &self.slot().path
    }

    /// Returns the value, or `None` for a directory.
    pub fn value(self) -> Option<&'a Text> {
        self.slot().value()
    }

    /// Returns whether this is a directory.
    pub fn is_dir(self) -> bool {
        self.value().is_none()
    }

    /// Iterates over the children, including hidden ones, in name order. A key has none.
    pub fn children(self) -> impl Iterator<Item = (&'a Text, Self)> {
        let children = self.slot().children().into_iter().flatten();
        children.map(move |(name, id)| (name, Self::new(self.tree, *id)))
    }

    /// Returns the expiration time, or `None` if there is no TTL.
    pub fn expires(self) -> Option<Time> {
        self.slot().expires()
    }

    /// Returns the store index at which the entry was created.
    pub fn created_index(self) -> u64 {
        self.slot().created_index
    }

    /// Returns the store index at which the entry was last modified.
    pub fn modified_index(self) -> u64 {
        self.slot().modified_index
    }

    pub(crate) fn slot(self) -> &'a Slot {
        self.tree.get(self.id)
    }
}
