//! What stands in the blocks of a file.
//!
//! Everything here turns values into bytes and back, and touches no file. `docs/formats/lsm.md` has the whole.
pub(crate) mod block;
pub(crate) mod cells;
pub(crate) mod gone;
pub(crate) mod packed;
pub(crate) mod pairs;
pub(crate) mod values;
pub(crate) mod wire;
