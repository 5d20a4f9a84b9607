//! The former name of [`ReadOnlyFs`].
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use varve_state::directory::read_only::ReadOnlyFs;
use varve_vfs::{DynFs, File, RealFs};

use crate::console::Progress;

pub(crate) struct LookFs;

fn counting(progress: Progress) -> ReadOnlyFs {
    let progress = Mutex::new(progress);
    ReadOnlyFs::new(RealFs::shared()).on_read(move |bytes| progress.lock().advance(bytes))
}

impl LookFs {
    pub(crate) fn shared() -> DynFs {
        ReadOnlyFs::real()
    }

    pub(crate) fn watched(progress: Progress) -> DynFs {
        counting(progress).shared()
    }

    pub(crate) fn of_file(path: &Path, file: Arc<dyn File>, progress: Progress) -> DynFs {
        counting(progress).with_open_file(path, file).shared()
    }

    pub(crate) fn without_segments_from(sequence: u64) -> DynFs {
        let fs = ReadOnlyFs::new(RealFs::shared());
        fs.without_segments_from(sequence).shared()
    }
}
