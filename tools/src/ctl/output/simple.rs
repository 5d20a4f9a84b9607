//! `-w simple`: words for people, and bare keys and values for pipes.
use std::io::{self, Write as _};

use varve_client::prefix_end;
use varve_client::proto::authpb::{Permission, permission};
use varve_client::proto::etcdserverpb::{
    AuthRoleGetResponse, LeaseTimeToLiveResponse, TxnResponse, response_op::Response,
};
use varve_client::proto::mvccpb::{Event, KeyValue};

use super::answer::{Answer, Health};
use super::{Form, Page, fields, table};
use crate::go_text::Signed;
use crate::table::Table;

/// The role that may do everything, whatever permissions it has.
const ROOT: &str = "root";

pub(super) fn write(form: Form, answer: &Answer, page: &mut Page) -> io::Result<()> {
    let out = &mut page.out;
    let cluster = |header| fields::header_of(header).cluster_id;
    match answer {
        Answer::Get(answer) => pairs(form, &answer.kvs, out),
        Answer::Put(answer) => {
            writeln!(out, "OK")?;
            pairs(form, answer.prev_kv.as_slice(), out)
        }
        Answer::Del(answer) => {
            writeln!(out, "{}", answer.deleted)?;
            pairs(form, &answer.prev_kvs, out)
        }
        Answer::Txn(answer) => transaction(form, answer, page),
        Answer::Watch(answer) => answer.events.iter().try_for_each(|e| event(form, e, out)),

        Answer::LeaseGrant(answer) => {
            let (id, ttl) = (Signed(answer.id), answer.ttl);
            writeln!(out, "lease {id:016x} granted with TTL({ttl}s)")
        }
        Answer::LeaseRevoke(id, _) => writeln!(out, "lease {:016x} revoked", Signed(*id)),
        Answer::LeaseKeepAlive(answer) => {
            let (id, ttl) = (Signed(answer.id), answer.ttl);
            writeln!(out, "lease {id:016x} keepalived with TTL({ttl})")
        }
        Answer::LeaseTimeToLive(answer, with_keys) => time_to_live(answer, *with_keys, out),
        Answer::Leases(answer) => {
            writeln!(out, "found {} leases", answer.leases.len())?;
            let mut leases = answer.leases.iter();
            leases.try_for_each(|lease| writeln!(out, "{:016x}", Signed(lease.id)))
        }

        Answer::MemberAdd(answer) => {
            let member = answer.member.clone().unwrap_or_default();
            let role = if member.is_learner {
                " as learner "
            } else {
                " "
            };
            let (id, cluster) = (member.id, cluster(answer.header));
            writeln!(out, "Member {id:16x} added{role}to cluster {cluster:16x}")
        }
        Answer::MemberRemove(id, answer) => {
            let cluster = cluster(answer.header);
            writeln!(out, "Member {id:16x} removed from cluster {cluster:16x}")
        }
        Answer::MemberUpdate(id, answer) => {
            let cluster = cluster(answer.header);
            writeln!(out, "Member {id:16x} updated in cluster {cluster:16x}")
        }
        Answer::MemberPromote(id, answer) => {
            let cluster = cluster(answer.header);
            writeln!(out, "Member {id:16x} promoted in cluster {cluster:16x}")
        }
        Answer::MemberList(_) | Answer::Status(_) | Answer::HashKv(_) => table::of(form, answer)
            .iter()
            .flat_map(Table::plain)
            .try_for_each(|row| writeln!(out, "{row}")),
        Answer::Health(answers) => answers.iter().try_for_each(|h| health(h, page)),
        Answer::Alarm(answer) => answer
            .alarms
            .iter()
            .try_for_each(|alarm| writeln!(out, "{}", fields::alarm_text(alarm))),
        Answer::MoveLeader(from, to, _) => {
            writeln!(out, "Leadership transferred from {from:x} to {to:x}")
        }
        Answer::Downgrade(what, answer) => {
            let version = &answer.version;
            writeln!(out, "Downgrade {what} success, cluster version {version}")
        }

        Answer::AuthStatus(answer) => {
            writeln!(out, "Authentication Status: {}", answer.enabled)?;
            writeln!(out, "AuthRevision: {}", answer.auth_revision)
        }
        Answer::UserAdd(user, _) => writeln!(out, "User {user} created"),
        Answer::UserDelete(user, _) => writeln!(out, "User {user} deleted"),
        Answer::UserGet(user, answer) => {
            writeln!(out, "User: {user}")?;
            write!(out, "Roles:")?;
            let mut roles = answer.roles.iter();
            roles.try_for_each(|role| write!(out, " {role}"))?;
            writeln!(out)
        }
        Answer::UserList(answer) => names(&answer.users, out),
        Answer::UserPassword(_) => writeln!(out, "Password updated"),
        Answer::UserGrantRole(user, role, _) => {
            writeln!(out, "Role {role} is granted to user {user}")
        }
        Answer::UserRevokeRole(user, role, _) => {
            writeln!(out, "Role {role} is revoked from user {user}")
        }
        Answer::RoleAdd(role, _) => writeln!(out, "Role {role} created"),
        Answer::RoleDelete(role, _) => writeln!(out, "Role {role} deleted"),
        Answer::RoleGet(role, answer) => permissions(role, answer, out),
        Answer::RoleList(answer) => names(&answer.roles, out),
        Answer::RoleGrant(role, _) => writeln!(out, "Role {role} updated"),
        Answer::RoleRevoke(role, [key, end], _) => {
            out.extend_from_slice(b"Permission of ");
            if end.is_empty() {
                out.extend_from_slice(b"key ");
                out.extend_from_slice(key);
            } else {
                out.extend_from_slice(b"range ");
                range(key, end, out);
            }
            writeln!(out, " is revoked from role {role}")
        }
    }
}

/// Bytes as they are, or as `\x6b\x31`.
fn bytes(form: Form, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    if form.hex {
        bytes.iter().try_for_each(|b| write!(out, "\\x{b:02x}"))?;
    } else {
        out.extend_from_slice(bytes);
    }
    writeln!(out)
}

fn pairs(form: Form, pairs: &[KeyValue], out: &mut Vec<u8>) -> io::Result<()> {
    for pair in pairs {
        if !form.value_only {
            bytes(form, &pair.key, out)?;
        }
        bytes(form, &pair.value, out)?;
    }
    Ok(())
}

fn transaction(form: Form, answer: &TxnResponse, page: &mut Page) -> io::Result<()> {
    let outcome = if answer.succeeded {
        "SUCCESS"
    } else {
        "FAILURE"
    };
    writeln!(page.out, "{outcome}")?;
    for part in &answer.responses {
        writeln!(page.out)?;
        let part = match part.response.clone() {
            Some(Response::ResponseRange(answer)) => Answer::Get(answer),
            Some(Response::ResponsePut(answer)) => Answer::Put(answer),
            Some(Response::ResponseDeleteRange(answer)) => Answer::Del(answer),
            Some(Response::ResponseTxn(answer)) => Answer::Txn(answer),
            None => continue,
        };
        write(form, &part, page)?;
    }
    Ok(())
}

fn event(form: Form, event: &Event, out: &mut Vec<u8>) -> io::Result<()> {
    writeln!(out, "{}", fields::event_type(event))?;
    pairs(form, event.prev_kv.as_slice(), out)?;
    pairs(form, event.kv.as_slice(), out)
}

fn time_to_live(
    answer: &LeaseTimeToLiveResponse,
    with_keys: bool,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let (id, granted, left) = (Signed(answer.id), answer.granted_ttl, answer.ttl);
    if granted == 0 && left == -1 {
        return writeln!(out, "lease {id:016x} already expired");
    }
    write!(
        out,
        "lease {id:016x} granted with TTL({granted}s), remaining({left}s)"
    )?;
    if with_keys {
        out.extend_from_slice(b", attached keys([");
        out.extend_from_slice(&answer.keys.join(&b' '));
        out.extend_from_slice(b"])");
    }
    writeln!(out)
}

fn health(health: &Health, page: &mut Page) -> io::Result<()> {
    let Health { endpoint, took, .. } = health;
    if health.error.is_empty() {
        let text = "is healthy: successfully committed proposal: took =";
        writeln!(page.out, "{endpoint} {text} {took}")
    } else {
        let text = "is unhealthy: failed to commit proposal:";
        writeln!(page.err, "{endpoint} {text} {}", health.error)
    }
}

fn names(names: &[String], out: &mut Vec<u8>) -> io::Result<()> {
    names.iter().try_for_each(|name| writeln!(out, "{name}"))
}

fn permissions(role: &str, answer: &AuthRoleGetResponse, out: &mut Vec<u8>) -> io::Result<()> {
    use permission::Type::{Read, Readwrite, Write};
    writeln!(out, "Role {role}")?;
    let everything = Permission {
        perm_type: Readwrite.into(),
        range_end: b"\0"[..].into(),
        ..Permission::default()
    };
    let all = if role == ROOT && answer.perm.is_empty() {
        std::slice::from_ref(&everything)
    } else {
        &answer.perm
    };
    for (heading, kind) in [("KV Read:", Read), ("KV Write:", Write)] {
        writeln!(out, "{heading}")?;
        let is_meant = |p: &&Permission| [kind, Readwrite].contains(&p.perm_type());
        for permission in all.iter().filter(is_meant) {
            let (key, end) = (&permission.key, &permission.range_end);
            out.push(b'\t');
            if end.is_empty() {
                out.extend_from_slice(key);
            } else {
                range(key, end, out);
                if !key.is_empty() && prefix_end(key) == *end {
                    out.extend_from_slice(b" (prefix ");
                    out.extend_from_slice(key);
                    out.push(b')');
                }
            }
            writeln!(out)?;
        }
    }
    Ok(())
}

/// `[a, b)`, or `[a, <open ended>`.
fn range(key: &[u8], end: &[u8], out: &mut Vec<u8>) {
    out.push(b'[');
    out.extend_from_slice(key);
    out.extend_from_slice(b", ");
    if end == b"\0" {
        out.extend_from_slice(b"<open ended>");
    } else {
        out.extend_from_slice(end);
        out.push(b')');
    }
}
