//! The page in the place of one that cannot be shown.
use askama::Template;
use http::Response;

use crate::site::Site;
use crate::web::answer::{Body, page, see};
use crate::web::failure::Failure;
use crate::web::frame::{Frame, Place};
use crate::web::visit::Visit;

#[derive(Template)]
#[template(path = "broken.html")]
struct Broken {
    frame: Frame,
    title: &'static str,
    text: String,
    is_refused: bool,
}

/// Tells why; who has to sign in is taken there, and back afterwards.
pub(crate) fn show(site: &Site, visit: &Visit, failure: &Failure) -> Response<Body> {
    if *failure == Failure::SignIn {
        return see(&visit.sign_in_link());
    }
    let broken = Broken {
        frame: site.frame(visit, Place::Elsewhere, failure.title()),
        title: failure.title(),
        text: failure.text().to_owned(),
        is_refused: matches!(failure, Failure::Refused(_)),
    };
    page(failure.status(), &broken)
}
