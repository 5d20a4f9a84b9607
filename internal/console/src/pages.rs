//! The pages. Each asks the cluster for what it shows, and hands it to its template.
pub(crate) mod broken;
pub(crate) mod history;
pub(crate) mod key;
pub(crate) mod keys;
pub(crate) mod leases;
pub(crate) mod load;
pub(crate) mod overview;
pub(crate) mod report;
pub(crate) mod requests;
pub(crate) mod sign_in;
pub(crate) mod space;
mod transport;
pub(crate) mod undo;
pub(crate) mod watch;
pub(crate) mod watchers;
pub(crate) mod write;

use http::Response;

use crate::web::answer::Body;
use crate::web::failure::Failure;

/// A page, or why it is not shown.
pub(crate) type Shown = Result<Response<Body>, Failure>;
