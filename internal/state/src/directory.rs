//! The one reader of a data directory, for the server and the offline tools.
pub mod advice;
pub mod decision;
pub mod digest;
pub mod evidence;
pub mod layout;
pub mod locate;
pub mod packed;
pub mod plan;
pub mod read_only;
pub mod refusal;
pub mod repair;
pub mod replay;
pub mod side_file;

pub use varve_diagnosis::shell;
