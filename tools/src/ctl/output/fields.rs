//! `-w fields`: a line for each field, `"Name" : value`.
use std::fmt::Display;
use std::io::{self, Write as _};

use varve_client::proto::etcdserverpb::{
    AlarmMember, AlarmType, ResponseHeader, StatusResponse, TxnResponse, response_op::Response,
};
use varve_client::proto::mvccpb::{Event, KeyValue};

use super::answer::Answer;
use super::{Form, Release};
use crate::go_text::Signed;
use crate::go_text::go_quoted;

/// What is written, and how ids are.
struct Lines<'a> {
    form: Form,
    out: &'a mut Vec<u8>,
}

/// Returns false for answers that this form does not show.
pub(super) fn write(form: Form, answer: &Answer, out: &mut Vec<u8>) -> io::Result<bool> {
    let mut lines = Lines { form, out };
    match answer {
        Answer::Get(answer) => {
            lines.header(answer.header)?;
            answer.kvs.iter().try_for_each(|kv| lines.pair("", kv))?;
            lines.field("More", answer.more)?;
            lines.field("Count", answer.count)?;
        }
        Answer::Put(answer) => {
            lines.header(answer.header)?;
            let mut before = answer.prev_kv.iter();
            before.try_for_each(|kv| lines.pair("Prev", kv))?;
        }
        Answer::Del(answer) => {
            lines.header(answer.header)?;
            lines.field("Deleted", answer.deleted)?;
            let mut before = answer.prev_kvs.iter();
            before.try_for_each(|kv| lines.pair("Prev", kv))?;
        }
        Answer::Txn(answer) => lines.transaction(answer)?,
        Answer::Watch(answer) => {
            lines.header(answer.header)?;
            for event in &answer.events {
                lines.field("Type", event_type(event))?;
                let mut before = event.prev_kv.iter();
                before.try_for_each(|kv| lines.pair("Prev", kv))?;
                event.kv.iter().try_for_each(|kv| lines.pair("", kv))?;
            }
        }
        Answer::LeaseGrant(answer) => {
            lines.header(answer.header)?;
            lines.lease("ID", answer.id)?;
            lines.field("TTL", answer.ttl)?;
        }
        Answer::LeaseKeepAlive(answer) => {
            lines.header(answer.header)?;
            lines.lease("ID", answer.id)?;
            lines.field("TTL", answer.ttl)?;
        }
        Answer::LeaseTimeToLive(answer, _) => {
            lines.header(answer.header)?;
            lines.lease("ID", answer.id)?;
            lines.field("TTL", answer.ttl)?;
            lines.field("GrantedTTL", answer.granted_ttl)?;
            let mut keys = answer.keys.iter();
            keys.try_for_each(|key| lines.field("Key", go_quoted(key)))?;
        }
        Answer::Leases(answer) => {
            lines.header(answer.header)?;
            let mut leases = answer.leases.iter();
            leases.try_for_each(|lease| lines.lease("ID", lease.id))?;
        }
        Answer::MemberList(answer) => {
            lines.header(answer.header)?;
            for member in &answer.members {
                lines.member("ID", member.id)?;
                lines.text("Name", &member.name)?;
                let mut urls = member.peer_urls.iter();
                urls.try_for_each(|url| lines.text("PeerURL", url))?;
                let mut urls = member.client_urls.iter();
                urls.try_for_each(|url| lines.text("ClientURL", url))?;
                lines.field("IsLearner", member.is_learner)?;
                lines.end()?;
            }
        }
        Answer::Health(answers) => {
            for health in answers {
                lines.text("Endpoint", &health.endpoint)?;
                lines.field("Health", health.is_healthy)?;
                lines.field("Took", &health.took)?;
                lines.field("Error", &health.error)?;
                lines.end()?;
            }
        }
        Answer::Status(answers) => {
            for (endpoint, status) in answers {
                lines.status(endpoint, status)?;
            }
        }
        Answer::HashKv(answers) => {
            for (endpoint, answer) in answers {
                lines.header(answer.header)?;
                lines.text("Endpoint", endpoint)?;
                lines.field("Hash", answer.hash)?;
                if form.release >= Release::V36 {
                    lines.field("HashRevision", answer.hash_revision)?;
                }
                lines.end()?;
            }
        }
        Answer::Alarm(answer) => {
            // Nothing was asked of the server if there was nothing to disarm.
            if answer.header.is_some() {
                lines.header(answer.header)?;
            }
            for alarm in &answer.alarms {
                lines.member("MemberID", alarm.member_id)?;
                lines.field("AlarmType", alarm_type(alarm))?;
                lines.end()?;
            }
        }
        Answer::RoleGet(_, answer) => {
            lines.header(answer.header)?;
            for permission in &answer.perm {
                // Two blanks, as etcdctl has them.
                let kind = permission.perm_type().as_str_name();
                lines.field("PermType", format_args!(" {kind}"))?;
                lines.field("Key", go_quoted(&permission.key))?;
                lines.field("RangeEnd", go_quoted(&permission.range_end))?;
            }
        }
        Answer::RoleList(answer) => {
            lines.header(answer.header)?;
            let roles = answer.roles.iter();
            let roles: Vec<String> = roles.map(|role| go_quoted(role.as_bytes())).collect();
            if roles.is_empty() {
                writeln!(lines.out, "\"Roles\" :")?;
            } else {
                lines.field("Roles", roles.join(" "))?;
            }
        }
        Answer::LeaseRevoke(_, answer) => lines.header(answer.header)?,
        Answer::UserAdd(_, answer) => lines.header(answer.header)?,
        Answer::UserDelete(_, answer) => lines.header(answer.header)?,
        Answer::UserPassword(answer) => lines.header(answer.header)?,
        Answer::UserGrantRole(_, _, answer) => lines.header(answer.header)?,
        Answer::UserRevokeRole(_, _, answer) => lines.header(answer.header)?,
        Answer::RoleAdd(_, answer) => lines.header(answer.header)?,
        Answer::RoleDelete(_, answer) => lines.header(answer.header)?,
        Answer::RoleGrant(_, answer) => lines.header(answer.header)?,
        Answer::RoleRevoke(_, _, answer) => lines.header(answer.header)?,
        Answer::MemberAdd(_)
        | Answer::MemberRemove(..)
        | Answer::MemberUpdate(..)
        | Answer::MemberPromote(..)
        | Answer::MoveLeader(..)
        | Answer::Downgrade(..)
        | Answer::AuthStatus(_)
        | Answer::UserGet(..)
        | Answer::UserList(_) => return Ok(false),
    }
    Ok(true)
}

impl Lines<'_> {
    fn field(&mut self, name: &str, value: impl Display) -> io::Result<()> {
        writeln!(self.out, "\"{name}\" : {value}")
    }

    fn text(&mut self, name: &str, value: &str) -> io::Result<()> {
        self.field(name, go_quoted(value.as_bytes()))
    }

    /// An empty line between entries.
    fn end(&mut self) -> io::Result<()> {
        writeln!(self.out)
    }

    /// Whether ids are hexadecimal; etcdctl 3.5 has them decimal always.
    fn hex_ids(&self) -> bool {
        self.form.hex && self.form.release >= Release::V36
    }

    fn member(&mut self, name: &str, id: u64) -> io::Result<()> {
        if self.hex_ids() {
            self.field(name, format_args!("{id:x}"))
        } else {
            self.field(name, id)
        }
    }

    fn lease(&mut self, name: &str, id: i64) -> io::Result<()> {
        if self.hex_ids() {
            self.field(name, format_args!("{:016x}", Signed(id)))
        } else {
            self.field(name, id)
        }
    }

    fn header(&mut self, header: Option<ResponseHeader>) -> io::Result<()> {
        let header = header_of(header);
        self.member("ClusterID", header.cluster_id)?;
        self.member("MemberID", header.member_id)?;
        if header.revision > 0 || self.form.release < Release::V36 {
            self.field("Revision", header.revision)?;
        }
        self.field("RaftTerm", header.raft_term)
    }

    fn pair(&mut self, prefix: &str, pair: &KeyValue) -> io::Result<()> {
        self.field(&format!("{prefix}Key"), go_quoted(&pair.key))?;
        self.field(&format!("{prefix}CreateRevision"), pair.create_revision)?;
        self.field(&format!("{prefix}ModRevision"), pair.mod_revision)?;
        self.field(&format!("{prefix}Version"), pair.version)?;
        self.field(&format!("{prefix}Value"), go_quoted(&pair.value))?;
        self.lease(&format!("{prefix}Lease"), pair.lease)
    }

    fn transaction(&mut self, answer: &TxnResponse) -> io::Result<()> {
        self.header(answer.header)?;
        self.field("Succeeded", answer.succeeded)?;
        for part in &answer.responses {
            let part = match part.response.clone() {
                Some(Response::ResponseRange(answer)) => Answer::Get(answer),
                Some(Response::ResponsePut(answer)) => Answer::Put(answer),
                Some(Response::ResponseDeleteRange(answer)) => Answer::Del(answer),
                Some(Response::ResponseTxn(answer)) => Answer::Txn(answer),
                None => continue,
            };
            write(self.form, &part, self.out)?;
        }
        Ok(())
    }

    fn status(&mut self, endpoint: &str, status: &StatusResponse) -> io::Result<()> {
        let is_new = self.form.release >= Release::V36;
        self.header(status.header)?;
        self.text("Version", &status.version)?;
        if is_new {
            self.text("StorageVersion", &status.storage_version)?;
        }
        self.field("DBSize", status.db_size)?;
        if is_new {
            self.field("DBSizeInUse", status.db_size_in_use)?;
            self.field("DBSizeQuota", status.db_size_quota)?;
        }
        self.field("Leader", status.leader)?;
        self.field("IsLearner", status.is_learner)?;
        self.field("RaftIndex", status.raft_index)?;
        if !is_new {
            self.field("RaftTerm", status.raft_term)?;
        }
        self.field("RaftAppliedIndex", status.raft_applied_index)?;
        self.field("Errors", format_args!("[{}]", status.errors.join(" ")))?;
        self.text("Endpoint", endpoint)?;
        if is_new {
            let downgrade = status.downgrade_info.clone().unwrap_or_default();
            self.text("DowngradeTargetVersion", &downgrade.target_version)?;
            self.field("DowngradeEnabled", downgrade.enabled)?;
        }
        self.end()
    }
}

pub(super) fn header_of(header: Option<ResponseHeader>) -> ResponseHeader {
    header.unwrap_or_default()
}

pub(super) fn event_type(event: &Event) -> &'static str {
    event.r#type().as_str_name()
}

fn alarm_type(alarm: &AlarmMember) -> String {
    AlarmType::try_from(alarm.alarm).map_or_else(
        |_| alarm.alarm.to_string(),
        |known| known.as_str_name().to_owned(),
    )
}

/// An alarm as protobuf's text form has it, blank at the end included.
pub(super) fn alarm_text(alarm: &AlarmMember) -> String {
    let id = match alarm.member_id {
        0 => String::new(),
        id => format!("memberID:{id} "),
    };
    match alarm.alarm {
        0 => id,
        _ => format!("{id}alarm:{} ", alarm_type(alarm)),
    }
}
