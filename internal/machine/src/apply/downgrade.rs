//! A downgrade of the cluster, as the database records it.
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use varve_backend::View;
use varve_mvcc::schema;
use varve_raftnode::Fatal;

/// Key of the downgrade in the bucket `cluster`.
const DOWNGRADE: &[u8] = b"downgrade";

/// A downgrade of the cluster as the database keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downgrade {
    /// The version to go to, such as `3.5.0`; empty while there is no downgrade.
    #[serde(rename = "target-version")]
    target: String,
    enabled: bool,
}

impl Downgrade {
    /// What an entry of the log asks for.
    pub(super) fn new(enabled: bool, target: String) -> Self {
        Self {
            target: if enabled { target } else { String::new() },
            enabled,
        }
    }

    /// The version to go to, while a downgrade is under way.
    pub fn target(&self) -> Option<&str> {
        self.enabled.then_some(self.target.as_str())
    }

    /// What is recorded.
    ///
    /// # Errors
    /// The database could not be read, or the record does not parse.
    pub fn load(view: &View) -> Result<Self, Fatal> {
        match view.get(schema::CLUSTER, DOWNGRADE)? {
            Some(json) => Ok(serde_json::from_slice(&json)?),
            None => Ok(Self::default()),
        }
    }

    /// Key and value of the record.
    pub(super) fn record(&self) -> serde_json::Result<(Bytes, Bytes)> {
        let json = serde_json::to_vec(self)?;
        Ok((Bytes::from_static(DOWNGRADE), json.into()))
    }
}
