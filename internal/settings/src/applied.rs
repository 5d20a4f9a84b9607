//! The settings that a member applies, as text.

use varve_client::Secret;

/// The name and value of each setting in effect, in etcd's syntax.
#[derive(Debug, Default)]
pub struct Applied(Vec<(String, Secret<String>)>);

impl Applied {
    pub(crate) fn insert(&mut self, name: &str, value: String) {
        self.remove(name);
        self.0.push((name.to_owned(), value.into()));
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.retain(|(given, _)| given != name);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.iter().find(|(given, _)| *given == name)?;
        Some(value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, value.as_str()))
    }
}
