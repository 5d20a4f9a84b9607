//! Keeps a new store from taking over another program's files.
use std::io;
use std::path::Path;

use varve_backend::{Error, Result};
use varve_vfs::{Fs, OpenOptions};

use crate::file::file_name;
use crate::log::Head;
use crate::reserve::LOCK;

/// The saved key index of Varve 0.2. It is never read, but can hold deleted keys.
pub(super) const HINT: &str = "hint";
/// The file of the caller's key index.
pub(super) const INDEX: &str = "index";

/// Fails if `dir`, which has the files `names` but no manifest, has a file that a store would overwrite or delete.
pub(super) fn reject_foreign_files(fs: &dyn Fs, dir: &Path, names: &[String]) -> Result<()> {
    let first_log = file_name(1, true);
    // The file system may ignore case, so the listing is not enough.
    let fixed = [HINT, "hint.new", INDEX, LOCK, "tmp.manifest", &first_log];
    let temporary = names.iter().filter(|name| name.starts_with("index.tmp"));
    for name in temporary.map(String::as_str).chain(fixed) {
        let path = dir.join(name);
        // An interrupted creation leaves only these three.
        let is_ours = fs.metadata(&path).and_then(|found| match name {
            LOCK => Ok(found.len_bytes == 0),
            "tmp.manifest" => may_have_header(fs, &path, 0),
            _ => Ok(name == first_log && may_have_header(fs, &path, 1)?),
        });
        match is_ours {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                return Err(Error::io("read", path, e));
            }
            Ok(false) => {
                return Err(Error::invalid(format!(
                    "a new database would overwrite {}; move that away, or use another directory",
                    path.display()
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether the file starts with what a crash can leave of the header of file `number`.
fn may_have_header(fs: &dyn Fs, path: &Path, number: u64) -> io::Result<bool> {
    let header = Head::default().encode(number);
    let mut start = vec![0; header.len()];
    fs.open(path, OpenOptions::read_only())?
        .read_at(&mut start, 0)?;
    Ok(start
        .iter()
        .zip(header)
        .all(|(found, ours)| [0, ours].contains(found)))
}
