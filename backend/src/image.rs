//! Streams any engine's snapshot as a bbolt file.
//!
//! The file starts with its own length, so each bucket is allotted its pages in advance. A large bucket whose size the
//! engine knows gets an upper bound, and is read once. Any other is measured by a first pass. The buckets follow each
//! other, and the bucket of buckets comes last. Nested buckets are an error.
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::bbolt::{BUCKET_FLAG, BUCKET_LEN, ELEMENT_LEN, META_LEN, Meta, NO_FREELIST};
use crate::{BucketSize, Direction, Error, Export, KeyRange, Result, Snapshot};
use tree::{Output, PAGE, TreeWriter, max_pages};

#[cfg(test)]
mod tests;
mod tree;

/// The rows that one step reads, and the most that [`ImageExport::new`] does.
const STEP_BYTES: usize = 256 << 10;
/// A smaller bucket is measured, because its upper bound would be wasteful.
const MIN_BOUNDED_BYTES: u64 = 4 << 20;

/// Streams any snapshot in bbolt's file format. Use it to implement
/// [`Engine::export`](crate::Engine::export).
///
/// Unless the snapshot knows its [buckets' sizes](Snapshot::bucket_size), the first call of `len` or `read` reads all of
/// it. If that fails, `read` returns the error.
///
/// ```
/// use varve_backend::{Batch, Bucket, Engine, Export, ImageExport, MemoryEngine};
///
/// let engine = MemoryEngine::new();
/// let mut batch = Batch::new();
/// batch.put(Bucket::new("colors"), "sky".into(), "blue".into());
/// engine.commit(&batch)?;
/// let mut image = ImageExport::new(engine.snapshot()?)?;
/// let mut file = vec![0; image.len() as usize];
/// let mut filled = 0;
/// while filled < file.len() {
///     filled += image.read(&mut file[filled..])?;
/// }
/// assert_eq!(image.read(&mut [0])?, 0); // exactly as long as announced
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Debug)]
pub struct ImageExport {
    snapshot: Arc<dyn Snapshot>,
    plan: OnceLock<Result<Plan>>,
    /// The name and value of each finished bucket.
    finished: Vec<(Bytes, Bytes)>,
    current: Option<BucketWriter>,
    out: Output,
    /// How much of the output has been read.
    out_at: usize,
}

#[derive(Debug)]
struct Plan {
    buckets: Vec<Allotment>,
    root: u64,
    high_water: u64,
}

#[derive(Debug)]
struct Allotment {
    name: Bytes,
    is_bounded: bool,
    /// The page after its last one. The pages that it does not use are free.
    end: u64,
}

#[derive(Debug)]
struct BucketWriter {
    name: Bytes,
    tree: TreeWriter,
    /// Where the scan continues.
    from: Bytes,
    /// The bucket's value, once all of its pages are written.
    value: Option<Bytes>,
}

impl BucketWriter {
    fn new(name: &Bytes, is_bounded: bool) -> Self {
        Self {
            name: name.clone(),
            tree: TreeWriter::new(0, is_bounded),
            from: Bytes::new(),
            value: None,
        }
    }

    /// Writes the next rows, and returns their size.
    fn step(&mut self, snapshot: &dyn Snapshot, out: &mut Output) -> Result<usize> {
        let range = KeyRange::from(self.from.clone());
        let mut scan = snapshot.scan_bucket_name(&self.name, &range, Direction::Forward)?;
        let mut bytes = 0;
        while bytes < STEP_BYTES {
            let Some((key, value)) = scan.next()? else {
                self.value = Some(self.tree.finish_bucket(out)?);
                break;
            };
            bytes += ELEMENT_LEN + key.len() + value.len();
            if bytes >= STEP_BYTES {
                self.from = [&key[..], &[0]].concat().into();
            }
            self.tree.push(key, value, out)?;
        }
        crate::copy::reject_nested(&self.name, &*scan)?;
        Ok(bytes)
    }
}

/// Writes the bucket of buckets, and returns its root.
fn write_root(buckets: Vec<(Bytes, Bytes)>, out: &mut Output) -> Result<u64> {
    let mut tree = TreeWriter::new(BUCKET_FLAG, false);
    for (name, value) in buckets {
        tree.push(name, value, out)?;
    }
    tree.finish(out)
}

/// The size of a bucket's elements, keys and values.
fn leaf_bytes(size: BucketSize) -> u64 {
    size.bytes + size.rows * ELEMENT_LEN as u64
}

/// Estimates the length of a snapshot's [`ImageExport`] without I/O. `None` unless it knows its
/// [buckets' sizes](Snapshot::bucket_size).
pub fn estimated_image_bytes(snapshot: &dyn Snapshot) -> Option<u64> {
    let pages = |name: &Bytes| {
        Some(match leaf_bytes(snapshot.bucket_size(name)?) {
            bytes @ MIN_BOUNDED_BYTES.. => max_pages(bytes),
            bytes => bytes / PAGE as u64,
        })
    };
    let buckets = snapshot.buckets().ok()?;
    let pages: Option<u64> = buckets.iter().map(pages).sum();
    // Two meta pages and the bucket of buckets.
    Some((pages? + 3) * PAGE as u64)
}

impl Plan {
    /// `None` if it would have to read more than about `max_bytes`.
    fn new(snapshot: &dyn Snapshot, max_bytes: usize) -> Result<Option<Self>> {
        let (mut buckets, mut values, mut read) = (Vec::new(), Vec::new(), 0_usize);
        let mut out = Output {
            bytes: Vec::new(),
            next_page: 2,
        };
        for name in snapshot.buckets()? {
            let bytes = snapshot.bucket_size(&name).map(leaf_bytes);
            let bound = bytes.filter(|bytes| *bytes >= MIN_BOUNDED_BYTES);
            let mut writer = BucketWriter::new(&name, false);
            let value = loop {
                if let Some(bytes) = bound {
                    out.next_page += max_pages(bytes);
                    break Bytes::from_static(&[0; BUCKET_LEN]);
                }
                read = read.saturating_add(writer.step(snapshot, &mut out)?);
                out.bytes.clear();
                match writer.value.take() {
                    Some(value) => break value,
                    None if read >= max_bytes => return Ok(None),
                    None => {}
                }
            };
            values.push((name.clone(), value));
            buckets.push(Allotment {
                name,
                is_bounded: bound.is_some(),
                end: out.next_page,
            });
        }
        Ok(Some(Self {
            buckets,
            root: write_root(values, &mut out)?,
            high_water: out.next_page,
        }))
    }

    fn write_metas(&self, out: &mut Output) {
        out.bytes.resize(2 * PAGE, 0);
        out.next_page = 2;
        for txid in [2, 1] {
            let meta = Meta {
                page_size: u32::try_from(PAGE).expect("4096 fits"),
                root: self.root,
                sequence: 0,
                freelist: NO_FREELIST,
                high_water: self.high_water,
                txid,
            };
            let at = if meta.slot() == 0 { 0 } else { PAGE };
            out.bytes[at..at + META_LEN].copy_from_slice(&meta.encode(meta.slot()));
        }
    }
}

fn planned<'a>(plan: &'a OnceLock<Result<Plan>>, snapshot: &dyn Snapshot) -> Result<&'a Plan> {
    let plan = plan.get_or_init(|| {
        Plan::new(snapshot, usize::MAX).map(|plan| plan.expect("there is no limit"))
    });
    plan.as_ref().map_err(Error::clone)
}

impl ImageExport {
    /// Starts an export. It reads little, because a caller may be holding a lock.
    pub fn new(snapshot: Arc<dyn Snapshot>) -> Result<Self> {
        let plan = Plan::new(&*snapshot, STEP_BYTES)?;
        Ok(Self {
            snapshot,
            plan: plan.map_or_else(OnceLock::new, |plan| Ok(plan).into()),
            finished: Vec::new(),
            current: None,
            out: Output::default(),
            out_at: 0,
        })
    }

    /// Does one step, which may produce no pages. Returns false at the end.
    fn fill(&mut self) -> Result<bool> {
        let (plan, out) = (planned(&self.plan, &*self.snapshot)?, &mut self.out);
        if out.next_page == 0 {
            plan.write_metas(out);
            return Ok(true);
        }
        if out.next_page == plan.high_water {
            return Ok(false);
        }
        let Some(allotment) = plan.buckets.get(self.finished.len()) else {
            let root = write_root(self.finished.clone(), out)?;
            return check_plan(root == plan.root && out.next_page == plan.high_water);
        };
        let new = || BucketWriter::new(&allotment.name, allotment.is_bounded);
        let writer = self.current.get_or_insert_with(new);
        match &writer.value {
            None => _ = writer.step(&*self.snapshot, out)?,
            Some(_) if out.next_page < allotment.end => {
                while out.next_page < allotment.end && out.bytes.len() < STEP_BYTES {
                    out.bytes.extend_from_slice(&[0; PAGE]);
                    out.next_page += 1;
                }
            }
            Some(value) => {
                self.finished.push((allotment.name.clone(), value.clone()));
                self.current = None;
            }
        }
        check_plan(out.next_page <= allotment.end)
    }
}

fn check_plan(holds: bool) -> Result<bool> {
    let error = "the snapshot changed during the export, or a bucket exceeds its reported size";
    holds.then_some(true).ok_or_else(|| Error::invalid(error))
}

impl Export for ImageExport {
    fn len(&self) -> u64 {
        // After an error, the caller must still have a reason to read.
        let plan = planned(&self.plan, &*self.snapshot);
        plan.map_or(1, |plan| plan.high_water) * PAGE as u64
    }

    fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        while self.out_at == self.out.bytes.len() {
            self.out.bytes.clear();
            self.out_at = 0;
            match self.fill() {
                Ok(true) => {}
                Ok(false) => return Ok(0),
                Err(error) => {
                    // The step may have taken some of its rows, so it cannot be repeated.
                    self.out.bytes.clear();
                    self.plan = Err(error.clone()).into();
                    return Err(error);
                }
            }
        }
        let left = &self.out.bytes[self.out_at..];
        let n = left.len().min(buf.len());
        buf[..n].copy_from_slice(&left[..n]);
        self.out_at += n;
        Ok(n)
    }
}
