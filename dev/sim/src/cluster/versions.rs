//! What the log says of the cluster's version: a cluster that is being downgraded is not raised again.

use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, EntryType};

use crate::check::{Checked, Property, Violation};

/// The agreed version and where it is to go, as of the last entry.
#[derive(Clone, Debug, Default)]
pub(super) struct Versions {
    agreed: String,
    target: Option<String>,
}

impl Versions {
    /// The next entry of the log. Until somebody says that the downgrade is over, a cluster that has come down
    /// to its target stays there: members of the older release do not start in a newer cluster.
    pub(super) fn applied(&mut self, entry: &Entry) -> Checked {
        if entry.r#type() != EntryType::EntryNormal {
            return Ok(());
        }
        let data = entry.data.as_deref().unwrap_or_default();
        // Requests of the v2 API, among others, are not read here.
        let Ok(request) = InternalRaftRequest::decode(data) else {
            return Ok(());
        };
        if let Some(downgrade) = request.downgrade_info_set {
            self.target = downgrade.enabled.then_some(downgrade.ver);
        }
        let Some(set) = request.cluster_version_set else {
            return Ok(());
        };
        let has_arrived = self.target.as_ref() == Some(&self.agreed);
        if has_arrived && set.ver != self.agreed {
            let what = format!(
                "index {} sets the cluster to {} while it is being downgraded to {}",
                entry.index, set.ver, self.agreed
            );
            return Err(Violation::new(Property::Downgrades, what));
        }
        self.agreed = set.ver;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
