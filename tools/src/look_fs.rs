//! The former name of [`ReadOnlyFs`].
use varve_state::directory::read_only::ReadOnlyFs;
use varve_vfs::{DynFs, RealFs};

pub(crate) struct LookFs;

impl LookFs {
    pub(crate) fn shared() -> DynFs {
        ReadOnlyFs::real()
    }

    pub(crate) fn without_segments_from(sequence: u64) -> DynFs {
        let fs = ReadOnlyFs::new(RealFs::shared());
        fs.without_segments_from(sequence).shared()
    }
}
