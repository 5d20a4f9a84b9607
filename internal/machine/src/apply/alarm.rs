//! Alarms: which member raised which, kept in the `alarm` bucket.
//!
//! The record is its own key: the encoded `AlarmMember`, with an empty value.
//! Source: etcd `server/etcdserver/api/v3alarm/alarms.go`.
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;
use varve_backend::{Direction, KeyRange};
use varve_mvcc::schema;
use varve_mvcc::store::WriteTxn;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};
use varve_proto::prost::Message as _;

use crate::compat_version::CompatVersion;
use crate::error::StartError;

/// The active alarms; written by the apply thread, read by everybody.
#[derive(Clone, Debug, Default)]
pub struct Alarms {
    /// (kind, member)
    active: Arc<RwLock<BTreeSet<(i32, u64)>>>,
}

impl Alarms {
    /// Reads the bucket.
    pub fn load(view: &varve_backend::View) -> Result<Self, StartError> {
        let alarms = Self::default();
        alarms.reload(view)?;
        Ok(alarms)
    }

    /// Reads the bucket again, after the database was replaced.
    pub(crate) fn reload(&self, view: &varve_backend::View) -> Result<(), StartError> {
        let mut active = BTreeSet::new();
        let mut scan = view.scan(schema::ALARM, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, _)) = scan.next()? {
            let alarm = AlarmMember::decode(key)
                .map_err(|e| StartError::Other(format!("failed to parse the alarm bucket: {e}")))?;
            active.insert((alarm.alarm, alarm.member_id));
        }
        *self.active.write() = active;
        Ok(())
    }

    /// Whether any member raised this kind.
    pub fn is_active(&self, kind: AlarmType) -> bool {
        self.active.read().iter().any(|(k, _)| *k == kind as i32)
    }

    /// The active alarms of a kind; all of them for `None`.
    pub fn list(&self, kind: AlarmType) -> Vec<AlarmMember> {
        self.active
            .read()
            .iter()
            .filter(|(k, _)| kind == AlarmType::None || *k == kind as i32)
            .map(|&(alarm, member_id)| AlarmMember { member_id, alarm })
            .collect()
    }

    /// Applies an alarm request: the alarms that match or changed.
    pub fn apply(
        &self,
        txn: &mut WriteTxn<'_>,
        request: &AlarmRequest,
        cluster: Option<CompatVersion>,
    ) -> Vec<AlarmMember> {
        let kind = request.alarm();
        let member = AlarmMember {
            member_id: request.member_id,
            alarm: request.alarm,
        };
        let key = || Bytes::from(member.encode_to_vec());
        let entry = (member.alarm, member.member_id);
        let (alarm, from) = (kind.as_str_name(), request.member_id);
        // The accessors map unknown values to the default, which etcd does not.
        let is_none = request.alarm == AlarmType::None as i32;
        match request.action() {
            AlarmAction::Get => {
                let mut alarms = self.list(kind);
                alarms.retain(|active| is_none || active.alarm == request.alarm);
                alarms
            }
            AlarmAction::Activate if is_none && cluster != Some(CompatVersion::V34) => Vec::new(),
            AlarmAction::Activate => {
                if self.active.write().insert(entry) {
                    txn.put_raw(schema::ALARM, key(), Bytes::new());
                    tracing::warn!(alarm, from = %format_args!("{from:x}"), "alarm raised");
                }
                vec![member]
            }
            AlarmAction::Deactivate => {
                if !self.active.write().remove(&entry) {
                    return Vec::new();
                }
                txn.delete_raw(schema::ALARM, key());
                tracing::warn!(alarm, from = %format_args!("{from:x}"), "alarm disarmed");
                vec![member]
            }
        }
    }
}
