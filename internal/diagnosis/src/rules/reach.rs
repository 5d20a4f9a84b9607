//! Which advertised client URLs a tool may use, and what it may conclude if they fail.
use varve_proto::etcdserverpb::Member;

use super::identity::is_misdirected;
use super::{Examined, Finding};

const ONLY_PLAINTEXT: &str = "it advertises only plaintext URLs, which a TLS client does not use";
const DESPITE_QUORUM: &str =
    "the cluster has a quorum, but this member's client URL is unreachable from here: ";

/// The member's client URLs. With `requires_tls`, omits plaintext URLs, which would expose the user's credentials.
///
/// Fails if that leaves none. A member that has never started has none to begin with.
#[doc(hidden)]
pub fn usable_urls(member: &Member, requires_tls: bool) -> Result<Vec<&String>, String> {
    let is_tls = |url: &str| url.starts_with("https:") || url.starts_with("unixs:");
    let urls = member.client_urls.iter();
    let urls: Vec<_> = urls.filter(|url| !requires_tls || is_tls(url)).collect();
    if urls.is_empty() && !member.client_urls.is_empty() {
        return Err(ONLY_PLAINTEXT.to_owned());
    }
    Ok(urls)
}

/// The member's [`usable_urls`]. It omits those that other `members` advertise too, such as localhost or a load balancer,
/// unless that leaves none.
#[doc(hidden)]
pub fn own_urls<'a>(
    member: &'a Member,
    members: &[Member],
    requires_tls: bool,
) -> Result<Vec<&'a String>, String> {
    let is_shared = |url: &&String| {
        let mut others = members.iter().filter(|it| it.id != member.id);
        others.any(|it| it.client_urls.contains(url))
    };
    let (shared, own): (Vec<_>, Vec<_>) = usable_urls(member, requires_tls)?
        .into_iter()
        .partition(is_shared);
    Ok(if own.is_empty() { shared } else { own })
}

/// Runs `query` at the member's [`own_urls`] in turn, until `error_of` finds no error in its result.
///
/// If all fail, it prefers a rejection, which may come from the member. A response from another server says least about it.
/// Fails if the member has no usable URL.
#[doc(hidden)]
pub async fn query_member<T, F: Future<Output = T>>(
    member: &Member,
    members: &[Member],
    requires_tls: bool,
    query: impl Fn(String) -> F,
    error_of: fn(&T) -> Option<&String>,
) -> Result<T, String> {
    let mut failures = Vec::new();
    for url in own_urls(member, members, requires_tls)? {
        let result = query(url.clone()).await;
        if error_of(&result).is_none() {
            return Ok(result);
        }
        failures.push(result);
    }
    let rank = |it: &T| error_of(it).map(|error| (is_misdirected(error), !is_state_unknown(error)));
    let best = failures.into_iter().min_by_key(rank);
    best.ok_or_else(|| "no client URLs published".to_owned())
}

/// Rewrites a member's error after a linearizable read has disproved [`is_quorum_loss_unproven`](crate::is_quorum_loss_unproven).
#[doc(hidden)]
pub fn note_quorum(member: &Member, error: &mut String) {
    if !member.client_urls.is_empty() && !is_state_unknown(error) {
        *error = format!("{DESPITE_QUORUM}{}", plain(error));
    }
}

/// Whether an error concerns the route to a member or the caller's credentials, so that the member may be healthy.
#[doc(hidden)]
pub fn is_state_unknown(error: &str) -> bool {
    is_misdirected(error)
        || is_out_of_reach(error)
        || is_tls_rejection(error)
        || is_auth_rejection(error)
}

/// Whether the server responded, but not to this user.
#[doc(hidden)]
pub fn is_auth_rejection(error: &str) -> bool {
    let error = error.strip_prefix("etcdserver: ").unwrap_or_default();
    [
        "invalid auth token",
        "user name is empty",
        "permission denied",
        "authentication failed",
    ]
    .iter()
    .any(|it| error.starts_with(it))
}

/// Whether either side rejected the other's TLS handshake. The server is then running, and may be healthy.
#[doc(hidden)]
pub fn is_tls_rejection(error: &str) -> bool {
    // The error includes the URL, which cannot contain these phrases because they have spaces.
    is_tls_alert(error)
        || error.starts_with("x509: ")
        || error.contains(" x509: ")
        || error.contains("invalid peer certificate")
}

/// Whether the server rejected this client's handshake.
pub(super) fn is_tls_alert(error: &str) -> bool {
    error.contains("received fatal alert")
}

fn is_out_of_reach(error: &str) -> bool {
    error == ONLY_PLAINTEXT || error.starts_with(DESPITE_QUORUM)
}

pub(super) fn out_of_reach(member: &Examined<'_>) -> Option<Finding> {
    let why = member.status.err().filter(|why| is_out_of_reach(why))?;
    let finding = Finding::bad(
        format!("Member {} could not be checked", member.name()),
        format!("Its health is unknown: {why}."),
    );
    Some(finding.step("Run varvectl doctor with an endpoint of each member, or check its --advertise-client-urls."))
}

/// Removes gRPC's wrapping from a connection error.
pub(super) fn plain(why: &str) -> &str {
    let reason = why.rsplit_once("Error while dialing: ");
    reason.map_or(why, |(_, reason)| reason.trim_end_matches('"'))
}
