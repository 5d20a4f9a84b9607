//! The state machine's only access to the data directory.
use std::path::Path;
use std::sync::Arc;

use varve_backend::Engine;

use crate::engine_kind::EngineKind;
use crate::error::StartError;

/// The files behind the state machine's store.
pub trait DatabaseFiles: Send {
    fn kind(&self) -> EngineKind;

    /// Replaces the database with an image from another member, and opens that.
    fn receive(&self, image: &Path) -> Result<Arc<dyn Engine>, StartError>;

    /// Removes the replaced database, once the store has switched to the new one.
    fn discard_replaced(&self);
}
