//! The replica's state machine: applies commands to the application's state, and conf changes to the membership
//! and the transport.
//!
//! A normal entry is an 8-byte big-endian request ID followed by the command. Conf changes have etcd's format.
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, Snapshot};
use varve_raft::ConfChangeExt as _;

use super::error::ReplicaError;
use super::shared::{Exit, Shared};
use super::snapshot;
use super::state::ReplicatedState;
use crate::bootstrap::Bootstrapped;
use crate::membership::{Cluster, MembershipChange};
use crate::panic::catch_panic;
use crate::peer::Peers;
use crate::state_machine::{
    Fatal, Observer as _, PendingSnapshot, Reconfigure, StateExport, StateMachine,
};

pub(super) fn encode_command(request_id: u64, command: &[u8]) -> Bytes {
    [&request_id.to_be_bytes(), command].concat().into()
}

pub(super) struct Machine<S: ReplicatedState> {
    pub(super) shared: Arc<Shared<S>>,
    pub(super) peers: Peers,
}

impl<S: ReplicatedState> Machine<S> {
    fn apply_command(&self, data: &[u8]) -> Result<(), Fatal> {
        let (id, command) = data.split_first_chunk().ok_or("missing request ID")?;
        let output = self.update(|state| Ok(state.apply(command)))?;
        let id = u64::from_be_bytes(*id);
        self.shared.commands.complete(id, Ok(output));
        Ok(())
    }

    fn apply_conf_change(&self, entry: &Entry, raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        let mut change = ConfChange::decode(entry.data.clone().unwrap_or_default())?;
        let result = change_membership(&mut self.shared.cluster.write(), &change);
        match &result {
            Ok(MembershipChange::Saved(member)) => {
                self.peers.add_peer(member.id, &member.peer_urls)?;
            }
            Ok(MembershipChange::Removed(id)) => self.peers.remove_peer(*id),
            Err(_) => change.node_id = varve_raft::NONE,
        }
        raft.apply_conf_change(entry.index, change.to_v2())?;
        self.shared.requests.complete(change.id, result.map(drop));
        Ok(())
    }

    /// Records a failure before it releases the lock, so that no read sees a half-updated state.
    fn update<T>(&self, update: impl FnOnce(&mut S) -> Result<T, Fatal>) -> Result<T, Fatal> {
        let mut state = self.shared.state.write();
        catch_panic(|| update(&mut state)).inspect_err(|error| {
            let cause = format!("failed to update the state: {error}");
            self.shared.set_exit(Exit::Failed(cause));
        })
    }

    fn serialize(&self) -> Result<Vec<u8>, Fatal> {
        catch_panic(|| self.shared.state.read().snapshot())
            .map_err(|error| format!("failed to take a snapshot: {error}").into())
    }
}

/// Every member makes the same decision, because it depends only on earlier entries.
fn change_membership(
    cluster: &mut Cluster,
    change: &ConfChange,
) -> Result<MembershipChange, ReplicaError> {
    let removes = change.r#type == ConfChangeType::ConfChangeRemoveNode as i32;
    if removes && cluster.voters().map(|m| m.id).eq([change.node_id]) {
        return Err(ReplicaError::LastVoter);
    }
    Ok(cluster.apply(change)?)
}

/// Whether replaying the whole log, including its uncommitted entries, removes this member.
pub(super) fn is_removed(boot: &Bootstrapped) -> Result<bool, Fatal> {
    let mut cluster = Cluster::new(boot.cluster_id, boot.node_id);
    if let Some(data) = boot
        .snapshot
        .as_ref()
        .and_then(|snapshot| snapshot.data.as_deref())
    {
        let header = snapshot::decode_header(data)?;
        for id in header.removed {
            cluster.restore_removed(id);
        }
        for member in header.members {
            cluster.restore_member(member);
        }
    }
    for entry in boot.conf_changes_where(|entry| entry.r#type == EntryType::EntryConfChange as i32)
    {
        let change = ConfChange::decode(entry.data.unwrap_or_default())?;
        // A rejected change has no effect.
        drop(change_membership(&mut cluster, &change));
    }
    Ok(cluster.is_removed(boot.node_id))
}

impl<S: ReplicatedState> StateMachine for Machine<S> {
    fn apply(&mut self, entries: &[Entry], raft: &mut dyn Reconfigure) -> Result<(), Fatal> {
        for entry in entries {
            let data = entry.data.as_deref().unwrap_or_default();
            match EntryType::try_from(entry.r#type) {
                // A new leader appends an empty entry.
                Ok(EntryType::EntryNormal) if data.is_empty() => Ok(()),
                Ok(EntryType::EntryNormal) => self.apply_command(data),
                Ok(EntryType::EntryConfChange) => self.apply_conf_change(entry, raft),
                _ => Err(format!("unsupported entry type {}", entry.r#type).into()),
            }
            .map_err(|error| format!("failed to apply entry {}: {error}", entry.index))?;
        }
        Ok(())
    }

    fn durable_index(&self) -> u64 {
        0
    }

    fn snapshot(&mut self) -> Result<PendingSnapshot, Fatal> {
        let state = self.serialize()?;
        let data = snapshot::encode(&self.shared.cluster.read(), &state);
        Ok(PendingSnapshot::whole(data))
    }

    fn export(&mut self) -> Result<StateExport, Fatal> {
        let state = self.serialize()?;
        Ok(snapshot::export(&self.shared.cluster.read(), state))
    }

    fn restore(&mut self, snapshot: &Snapshot, database: &Path) -> Result<(), Fatal> {
        let data = snapshot.data.as_deref().unwrap_or_default();
        let (header, bytes) = snapshot::decode(data, database)?;
        self.update(|state| state.restore(&bytes))?;
        // A snapshot is never older than the current membership, and member IDs are not reused.
        for id in header.removed {
            self.shared.cluster.write().restore_removed(id);
            self.peers.remove_peer(id);
        }
        for member in header.members {
            self.peers.add_peer(member.id, &member.peer_urls)?;
            self.shared.cluster.write().restore_member(member);
        }
        let cluster = self.shared.cluster.read();
        if cluster.is_removed(cluster.local_id) {
            self.shared.removed();
        }
        Ok(())
    }
}
