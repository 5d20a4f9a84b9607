//! Resolves an argument that is a member's ID or name.
use varve_client::Client;
use varve_client::proto::etcdserverpb::{Member, MemberListRequest};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Failure, words};
use crate::ctl::line::global::Release;
use crate::ctl::output::tell;
use crate::ctl::output::text::word;
use crate::flags::values;

/// Longer hexadecimal arguments are always IDs, and need no lookup. A container's default host name has this length.
const MAX_HEX_NAME: usize = 12;

/// Returns the ID that `arg` refers to. An ID takes precedence over a name such as `a`, which is also hexadecimal.
///
/// `invalid` builds etcdctl's error from the reason why `arg` is not an ID.
pub(super) async fn resolve(
    context: &Context,
    client: &Client,
    arg: &str,
    invalid: fn(String) -> Failure,
) -> Result<u64, Failure> {
    let id = values::member_id(arg);
    // A member that has never started has an empty name.
    if arg.is_empty() || id.is_ok() && arg.len() > MAX_HEX_NAME {
        return id.map_err(invalid);
    }
    let request = MemberListRequest { linearizable: true };
    let members = match (client.member_list(request).await, &id) {
        (Err(error), Ok(id)) => {
            tell(format_args!(
                "Warning: using {arg} as an ID, because the member list is unavailable: {}",
                words(&error)
            ))?;
            return Ok(*id);
        }
        (response, _) => checked(client, response)?.members,
    };
    if let Some(found) = find(&members, arg)? {
        return Ok(found);
    }
    // The name given to `member add` may be hexadecimal, and is unknown until that member starts.
    let may_be_name = id.is_err() || members.iter().any(|member| member.name.is_empty());
    if may_be_name && context.global.compat_version != Release::V35 {
        let known = members.iter().map(|member| match member.name.as_str() {
            "" => format!("{:x} (not started)", member.id),
            name => word(name),
        });
        tell(format_args!(
            "No member is named {}. The members are: {}",
            word(arg),
            known.collect::<Vec<_>>().join(", ")
        ))?;
    }
    id.map_err(invalid)
}

fn find(members: &[Member], arg: &str) -> Result<Option<u64>, Failure> {
    let id = values::member_id(arg).ok();
    if members.iter().any(|member| Some(member.id) == id) {
        return Ok(id);
    }
    let named: Vec<_> = members.iter().filter(|it| it.name == arg).collect();
    if named.len() < 2 {
        return Ok(named.first().map(|member| member.id));
    }
    let candidates = named
        .iter()
        .map(|it| format!("{:x} at {}", it.id, word(it.peer_urls.join(","))));
    Err(Failure::arguments(format_args!(
        "member name {} is ambiguous; use the ID of one of: {}",
        word(arg),
        candidates.collect::<Vec<_>>().join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_takes_precedence_over_a_name() {
        let members = [(0xa, "b"), (0x1, "a"), (0x2, "a")].map(|(id, name)| Member {
            id,
            name: name.to_owned(),
            ..Member::default()
        });
        for (arg, id) in [("a", Some(0xa)), ("b", Some(0xa)), ("B", None)] {
            assert_eq!(find(&members, arg).unwrap(), id, "{arg}");
        }
    }
}
