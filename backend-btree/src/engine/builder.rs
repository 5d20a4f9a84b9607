//! The one way to open an engine. The constructors are shorthands for it.
use std::path::Path;

use varve_backend::Result;
use varve_vfs::DynFs;

use super::BtreeEngine;
use crate::options::{BtreeOptions, Checksums};
use crate::pins::Sharing;

/// Opens a [`BtreeEngine`].
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # let path = scratch.path().join("db");
/// use varve_backend_btree::vfs::RealFs;
/// use varve_backend_btree::{BtreeEngine, Checksums};
///
/// let db = BtreeEngine::builder().checksums(Checksums::Derived).open(RealFs::shared(), path)?;
/// assert!(db.check().is_sound());
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct BtreeBuilder {
    pub(super) options: BtreeOptions,
    pub(super) checksums: Checksums,
    pub(super) row_locators: bool,
    pub(super) sharing: Sharing,
}

impl BtreeBuilder {
    /// Replaces the default options.
    pub fn options(self, options: BtreeOptions) -> Self {
        Self { options, ..self }
    }

    /// Sets the role of the file `<path>.sums`. The default is [`Checksums::Required`].
    pub fn checksums(self, checksums: Checksums) -> Self {
        Self { checksums, ..self }
    }

    /// Makes snapshots use [row locators](varve_backend::Locator), for 8 bytes of memory per page that is used.
    pub fn row_locators(self, row_locators: bool) -> Self {
        Self {
            row_locators,
            ..self
        }
    }

    /// For `varve-mvcc`, which implements the readers.
    #[doc(hidden)]
    pub fn sharing(self, sharing: Sharing) -> Self {
        Self { sharing, ..self }
    }

    /// Opens or creates the file at `path`. Fails like [`BtreeEngine::open`].
    pub fn open(self, fs: DynFs, path: impl AsRef<Path>) -> Result<BtreeEngine> {
        BtreeEngine::open_as(fs, path.as_ref(), self)
    }
}

impl BtreeEngine {
    /// Starts with the default options and checksums.
    pub fn builder() -> BtreeBuilder {
        BtreeBuilder::default()
    }

    /// Like [`open`](Self::open), with [`Checksums::Off`]. It suits a temporary file, or a snapshot that has a digest of its own.
    pub fn open_unverified(
        fs: DynFs,
        path: impl AsRef<Path>,
        options: BtreeOptions,
    ) -> Result<Self> {
        let builder = Self::builder().checksums(Checksums::Off);
        builder.options(options).open(fs, path)
    }

    /// Like [`open`](Self::open), with [`Checksums::Derived`].
    pub fn open_with_checksums(
        fs: DynFs,
        path: impl AsRef<Path>,
        options: BtreeOptions,
    ) -> Result<Self> {
        let builder = Self::builder().checksums(Checksums::Derived);
        builder.options(options).open(fs, path)
    }

    /// Like [`open`](Self::open), with [row locators](BtreeBuilder::row_locators).
    pub fn open_standalone(
        fs: DynFs,
        path: impl AsRef<Path>,
        options: BtreeOptions,
    ) -> Result<Self> {
        let builder = Self::builder().row_locators(true);
        builder.options(options).open(fs, path)
    }
}
