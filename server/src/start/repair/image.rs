//! A replacement database, as the journal records it.
use serde::{Deserialize, Serialize};
use varve_proto::raftpb::Snapshot;

/// A complete and durable database in bbolt's format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Image {
    /// The index of its last entry.
    pub(super) index: u64,
    /// The Raft snapshot that came with it from a peer. Without one, it was built in the scratch directory.
    #[serde(with = "encoded")]
    pub(super) snapshot: Option<Snapshot>,
}

impl Image {
    pub(super) fn received(snapshot: Snapshot) -> Self {
        Self {
            index: snapshot.metadata.index,
            snapshot: Some(snapshot),
        }
    }

    pub(super) fn rebuilt(index: u64) -> Self {
        Self {
            index,
            snapshot: None,
        }
    }
}

/// Stores a snapshot as base64 of its protobuf encoding.
mod encoded {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};
    use varve_proto::prost::Message as _;
    use varve_proto::raftpb::Snapshot;

    #[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(
        snapshot: &Option<Snapshot>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let encode = |snapshot: &Snapshot| STANDARD.encode(snapshot.encode_to_vec());
        snapshot.as_ref().map(encode).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Snapshot>, D::Error> {
        let decode = |text: String| {
            let bytes = STANDARD.decode(text).map_err(D::Error::custom)?;
            Snapshot::decode(&bytes[..]).map_err(D::Error::custom)
        };
        Option::deserialize(deserializer)?.map(decode).transpose()
    }
}
