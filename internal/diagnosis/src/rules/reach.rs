//! Which advertised client URLs a tool may use.
use varve_proto::etcdserverpb::Member;

const ONLY_PLAINTEXT: &str = "it advertises only plaintext URLs, which a TLS client does not use";

/// The member's client URLs. With `requires_tls`, omits plaintext URLs, which would expose the user's credentials.
///
/// Fails if that leaves none. A member that has never started has none to begin with.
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
