//! Signing in and out.
use askama::Template;
use http::header::{HeaderValue, SET_COOKIE};
use http::{Response, StatusCode};
use varve_client::proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use varve_client::proto::prost::Message as _;
use varve_client::{Code, Method};

use super::Shown;
use crate::site::Site;
use crate::web::answer::{Body, page, see};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::session::{Session, forget};
use crate::web::visit::Visit;

const AUTHENTICATE: Method = Method::once("/etcdserverpb.Auth/Authenticate");
/// What a cluster answers while it asks nobody who he is.
const NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignIn {
    frame: Frame,
    user: String,
    next: String,
    /// Why it failed.
    why: Option<String>,
}

/// Whether a link leads to a page of ours and not to another site.
fn is_ours(link: &str) -> bool {
    let page = link.split('?').next().unwrap_or_default();
    !page.is_empty()
        && page
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'-')
}

/// Where to go afterwards.
fn next(visit: &Visit) -> String {
    let wanted = [&visit.form, &visit.query].map(|given| given.text("next"));
    let wanted = wanted.into_iter().find(|next| is_ours(next));
    wanted.unwrap_or("./").to_owned()
}

/// Asks who it is.
pub(crate) fn show(site: &Site, visit: &Visit) -> Response<Body> {
    ask(site, visit, StatusCode::OK, None)
}

fn ask(site: &Site, visit: &Visit, status: StatusCode, why: Option<String>) -> Response<Body> {
    let frame = Frame {
        has_menu: false,
        user: None,
        ..site.frame(visit, Place::Elsewhere, "Sign in")
    };
    let sign_in = SignIn {
        frame,
        user: visit.form.text("user").to_owned(),
        next: next(visit),
        why,
    };
    page(status, &sign_in)
}

/// Gets a token for name and password, and has the browser keep it.
pub(crate) async fn sign_in(site: &Site, visit: &Visit) -> Shown {
    let user = visit.form.text("user").to_owned();
    let request = AuthenticateRequest {
        name: user.clone(),
        password: visit.form.text("password").to_owned(),
    };
    let client = visit.client.clone().requiring_leader();
    let answer = match client.call(AUTHENTICATE, &request.encode_to_vec()).await {
        Ok(answer) => answer,
        Err(error) if error.to_string() == NOT_ENABLED => return Ok(see(&next(visit))),
        Err(error)
            if matches!(
                error.code(),
                Some(Code::InvalidArgument | Code::Unauthenticated)
            ) =>
        {
            let why = "Invalid user name or password.".to_owned();
            return Ok(ask(site, visit, StatusCode::UNAUTHORIZED, Some(why)));
        }
        Err(error) => return Err(error.into()),
    };
    let unusable = || {
        Failure::Unavailable(
            "The cluster returned an auth token that cannot be stored in a cookie.".to_owned(),
        )
    };
    let answer = AuthenticateResponse::decode(answer).map_err(|_| unusable())?;
    let token = HeaderValue::from_str(&answer.token).map_err(|_| unusable())?;
    let session = Session {
        user,
        token: token.into(),
    };
    let cookie = session
        .to_header(&visit.authority, visit.is_secure)
        .ok_or_else(unusable)?;
    let mut answer = see(&next(visit));
    answer.headers_mut().insert(SET_COOKIE, cookie);
    Ok(answer)
}

/// Has the browser forget the token.
pub(crate) fn sign_out(visit: &Visit) -> Response<Body> {
    let mut answer = see("./");
    if let Some(cookie) = forget(&visit.authority, visit.is_secure) {
        answer.headers_mut().insert(SET_COOKIE, cookie);
    }
    answer
}

#[cfg(test)]
mod tests;
