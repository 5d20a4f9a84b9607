//! An in-memory object store with faults.
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_archive::{Content, Store};

use crate::rng::Rng;

#[derive(Debug)]
pub(super) struct Bucket(pub(super) Mutex<Contents>);

#[derive(Debug)]
pub(super) struct Contents {
    objects: BTreeMap<String, Bytes>,
    rng: Rng,
    /// Failed requests per thousand. A failed write or delete may still take effect.
    pub(super) failure_rate: u64,
    pub(super) is_damaged: bool,
    /// The paths of all writes, in order.
    pub(super) writes: Vec<String>,
}

impl Bucket {
    pub(super) fn new(seed: u64) -> Self {
        let objects = BTreeMap::from([(
            "notes/log-of-changes.log".to_owned(),
            Bytes::from_static(b"foreign"),
        )]);
        Self(Mutex::new(Contents {
            objects,
            rng: Rng::new(seed),
            failure_rate: 0,
            is_damaged: false,
            writes: Vec::new(),
        }))
    }

    /// Deletes or corrupts a random object and returns its path.
    ///
    /// Spares each timeline's newest heartbeat: if that is lost with the newest entries, no evidence of them remains.
    pub(super) fn damage(&self, corrupt: bool) -> String {
        let contents = &mut *self.0.lock();
        let newest: BTreeMap<_, _> = contents
            .objects
            .keys()
            .filter_map(|path| Some((path.split_once("/head-")?.0, path)))
            .collect();
        let paths: Vec<_> = contents
            .objects
            .keys()
            .filter(|path| newest.values().all(|newest| newest != path))
            .collect();
        let kind = contents.rng.pick(&["/log-", "/log-", "/base-", "/"]);
        let paths: Vec<_> = paths
            .into_iter()
            .filter(|path| path.contains(kind))
            .collect();
        if paths.is_empty() {
            return "nothing".to_owned();
        }
        let path = contents.rng.pick(&paths).clone();
        contents.is_damaged = true;
        if let Some(bytes) = contents.objects.remove(&path).filter(|_| corrupt) {
            let mut bytes = bytes.to_vec();
            let at = usize::try_from(contents.rng.below(bytes.len() as u64)).unwrap_or(0);
            bytes[at] ^= 1 << contents.rng.below(8);
            contents.objects.insert(path.clone(), bytes.into());
        }
        path
    }
}

impl Contents {
    fn request(&mut self) -> io::Result<&mut BTreeMap<String, Bytes>> {
        if self.rng.chance(self.failure_rate) {
            return Err(io::Error::other("503 Slow Down"));
        }
        Ok(&mut self.objects)
    }
}

impl Store for Bucket {
    fn location(&self) -> String {
        "bucket".to_owned()
    }

    fn directories(&self) -> io::Result<Vec<String>> {
        let mut contents = self.0.lock();
        let names: BTreeSet<_> = contents
            .request()?
            .keys()
            .filter_map(|path| path.split('/').next())
            .collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn list(&self, directory: &str, after: &str) -> io::Result<Vec<(String, u64)>> {
        let mut contents = self.0.lock();
        let prefix = format!("{directory}/");
        let objects = contents.request()?.range(format!("{prefix}{after}")..);
        Ok(objects
            .map_while(|(path, bytes)| {
                Some((path.strip_prefix(&prefix)?.to_owned(), bytes.len() as u64))
            })
            .collect())
    }

    fn write(&self, path: &str, _size_hint: u64, content: Content<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        content(&mut bytes)?;
        let mut contents = self.0.lock();
        contents.request()?.insert(path.to_owned(), bytes.into());
        contents.writes.push(path.to_owned());
        contents.request().map(drop)
    }

    fn read(&self, path: &str, range: Range<u64>) -> io::Result<Bytes> {
        let bytes = self
            .0
            .lock()
            .request()?
            .get(path)
            .cloned()
            .ok_or(io::ErrorKind::NotFound)?;
        let clamp = |offset| {
            usize::try_from(offset)
                .unwrap_or(usize::MAX)
                .min(bytes.len())
        };
        Ok(bytes.slice(clamp(range.start)..clamp(range.end)))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut contents = self.0.lock();
        contents.request()?.remove(path);
        contents.request().map(drop)
    }
}
