//! Paths with empty names or dots: Go's router sends their clients to the clean path.
use http::{Request, StatusCode, header};

use super::answer::Answer;
use crate::listen::redirect::Redirect;

/// The way to the clean path, unless the request took it.
pub(super) fn clean<B>(request: &Request<B>) -> Option<Answer> {
    let status = StatusCode::MOVED_PERMANENTLY;
    let redirect = Redirect::canonical(request, status)?;
    let answer = Answer::new(status, redirect.content_type, redirect.body);
    Some(answer.with(header::LOCATION, redirect.location))
}
