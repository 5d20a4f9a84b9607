//! Fetches a member's reports with the signed-in user's token, and renders the fields that they share.
use serde::de::DeserializeOwned;
use varve_diagnosis::reports::key_bytes;

use crate::site::Site;
use crate::text::bytes::{Markup, key, plain};
use crate::web::failure::Failure;
use crate::web::visit::Visit;

/// Why a report is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Absent {
    /// The server has no such report.
    Unsupported,
    /// The user lacks the root role.
    Denied,
    /// Any other error, as a sentence.
    Failed(String),
}

/// Fetches a report that a page can do without. Fails only if the user must sign in.
pub(crate) async fn fetch<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<Result<T, Absent>, Failure> {
    let session = visit.session.as_ref();
    let token = session.map(|session| session.token.to_str()).transpose();
    let token = token.map_err(|_| Failure::SignIn)?;
    let failed = |cause: &str| {
        let name = path.split('?').next().unwrap_or_default();
        Absent::Failed(format!(
            "Failed to read {name}: {}",
            plain(cause.trim_end().as_bytes())
        ))
    };
    Ok(match site.source.report(path, token).await {
        Ok(json) => serde_json::from_str(&json).map_err(|error| failed(&error.to_string())),
        Err((401, _)) => return Err(Failure::SignIn),
        Err((403, _)) => Err(Absent::Denied),
        Err((404, _)) => Err(Absent::Unsupported),
        Err((_, reason)) => Err(failed(&reason)),
    })
}

/// Fetches a report that a page needs.
pub(crate) async fn require<T: DeserializeOwned>(
    site: &Site,
    visit: &Visit,
    path: &str,
) -> Result<T, Failure> {
    let report = fetch(site, visit, path).await?;
    report.map_err(|absent| match absent {
        Absent::Unsupported => Failure::Missing(format!(
            "This server does not provide {path}. The page requires a Varve member that does."
        )),
        Absent::Denied => Failure::Refused("This page requires the root role.".to_owned()),
        Absent::Failed(text) => Failure::Unavailable(text),
    })
}

/// The sender of a request. `templates/caller.html` renders it.
pub(crate) struct Caller {
    /// `None` without a user or client certificate.
    pub(crate) user: Option<Markup>,
    /// `None` for a client inside the server's process.
    pub(crate) address: Option<Markup>,
}

impl Caller {
    pub(crate) fn new(user: &str, address: &str) -> Self {
        let present = |text: &str| (!text.is_empty()).then(|| key(text.as_bytes()));
        Self {
            user: present(user),
            address: present(address),
        }
    }
}

/// Renders a key from a report as the key browser does.
pub(crate) fn reported_key(text: &str) -> Markup {
    key(&key_bytes(text))
}
