//! A file's identity, in the same form on every operating system.

/// The identity and link count of a file or directory on the operating system's file system.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use varve_vfs::{FileStat, Fs, OpenOptions, RealFs};
///
/// let file = RealFs.open("old".as_ref(), OpenOptions::create())?;
/// RealFs.rename("old".as_ref(), "new".as_ref())?;
/// let open = FileStat::of(&*file)?.expect("a real file");
/// assert_eq!(open.inode, FileStat::at("new".as_ref())?.inode);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileStat {
    /// The device number, or the volume serial number on Windows.
    pub device: u64,
    /// The inode number, or the file index on Windows. It can be reused once the file is deleted and closed.
    pub inode: u64,
    /// The number of hard links.
    pub links: u64,
    /// The last modification, in nanoseconds since the Unix epoch. Windows may update it only when the file is closed.
    pub modified_ns: i64,
}
