//! One request, and what is known of who sent it.
use bytes::Bytes;
use http::{HeaderMap, header};
use varve_client::Client;
use varve_client::proto::etcdserverpb::RangeRequest;

use super::assets::VERSION;
use super::failure::Failure;
use super::frame::{Frame, Place};
use super::hosts::host_of;
use super::parameters::Parameters;
use super::seal::Sealer;
use super::session::Session;
use crate::text::bytes::parameter;

/// A request for a page.
#[derive(Debug)]
pub(crate) struct Visit {
    /// What is asked for, without the path that leads to the console: `keys?prefix=a`. Empty for a form.
    pub(crate) target: String,
    pub(crate) query: Parameters,
    /// What a form sent.
    pub(crate) form: Parameters,
    /// The host and port that the browser asks.
    pub(crate) authority: String,
    pub(crate) is_secure: bool,
    /// The cookie's value, for which forms are sealed.
    pub(crate) cookie: String,
    pub(crate) session: Option<Session>,
    /// Speaks to the cluster in the name of the session's user.
    pub(crate) client: Client,
    pub(crate) may_write: bool,
}

impl Visit {
    /// The frame of a page.
    pub(crate) fn frame(&self, sealer: &Sealer, place: Place, title: impl Into<String>) -> Frame {
        Frame {
            title: title.into(),
            place,
            host: self.authority.clone(),
            user: self.session.as_ref().map(|session| session.user.clone()),
            sign_in: self.sign_in_link(),
            may_write: self.may_write,
            seal: sealer.seal(&self.cookie),
            version: VERSION,
            has_menu: true,
        }
    }

    /// The signed-in user's auth token.
    pub(crate) fn token(&self) -> Result<Option<&str>, Failure> {
        let token = self.session.as_ref().map(|session| session.token.to_str());
        token.transpose().map_err(|_| Failure::SignIn)
    }

    /// The sign-in page, which then returns to this one.
    pub(crate) fn sign_in_link(&self) -> String {
        format!("sign-in?next={}", parameter(self.target.as_bytes()))
    }

    /// Fails if the cluster wants to know who asks and this visitor has not said it. Who may see what is decided by each
    /// request of its own.
    pub(crate) async fn admit(&self) -> Result<(), Failure> {
        let request = RangeRequest {
            key: Bytes::from_static(b"\0"),
            count_only: true,
            serializable: true,
            ..RangeRequest::default()
        };
        match self.client.range(request).await.map_err(Failure::from) {
            Err(failure @ (Failure::SignIn | Failure::Unavailable(_))) => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Whether a form may have come from a page of ours, as far as the browser says it.
pub(crate) fn is_same_origin(headers: &HeaderMap, authority: &str) -> bool {
    let text = |name: &str| {
        headers
            .get(name)
            .map(|value| value.to_str().unwrap_or_default())
    };
    let site = text("sec-fetch-site").is_none_or(|site| matches!(site, "same-origin" | "none"));
    let origin = text(header::ORIGIN.as_str()).is_none_or(|origin| {
        let (_, host) = origin.split_once("://").unwrap_or_default();
        host == authority && !host_of(host).is_empty()
    });
    site && origin
}
