use std::cell::Cell;
use std::collections::BTreeSet;

use super::*;

const CELL: usize = 6000;
const CELLS: usize = 4000;

/// A page cache that counts disk operations.
#[derive(Default)]
struct Disk {
    cached: RefCell<BTreeSet<usize>>,
    faults: Cell<usize>,
    requests: Cell<usize>,
}

fn pages(range: Range<usize>) -> Range<usize> {
    range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES)
}

impl Pages for Disk {
    fn waits_for_disk(&self, offset: usize) -> bool {
        let is_fault = self.cached.borrow_mut().insert(offset / PAGE_BYTES);
        self.faults.set(self.faults.get() + usize::from(is_fault));
        is_fault
    }

    fn will_need(&self, range: Range<usize>) {
        self.requests.set(self.requests.get() + 1);
        self.cached.borrow_mut().extend(pages(range));
    }
}

impl Disk {
    /// Returns the number of faults and requests.
    fn read(&self, streams: &mut Streams, cells: &[usize], pattern: Pattern) -> (usize, usize) {
        for range in cells.iter().map(|cell| cell * CELL..(cell + 1) * CELL) {
            streams.follow(self, 1, range.clone(), pattern);
            load(self, range.clone());
            for page in pages(range) {
                self.waits_for_disk(page * PAGE_BYTES);
            }
        }
        (self.faults.take(), self.requests.take())
    }
}

#[test]
fn streams_read_ahead_only_when_cold() {
    let all = || 0..CELLS;
    let cases: [(Vec<usize>, Pattern); 6] = [
        (all().collect(), Pattern::Sequential),
        (all().rev().collect(), Pattern::Sequential),
        (all().collect(), Pattern::Point),
        (all().step_by(10).collect(), Pattern::Sequential),
        // Two runs in one file.
        (
            all().map(|n| n / 2 + n % 2 * 2 * CELLS).collect(),
            Pattern::Sequential,
        ),
        // A reverse iterator, which sorts each batch.
        (all().rev().map(|n| n ^ 3).collect(), Pattern::Sequential),
    ];
    // Each case starts with the streams that the previous one left.
    let mut streams = Streams::default();
    for (case, (cells, pattern)) in cases.iter().enumerate() {
        let disk = Disk::default();
        let (faults, requests) = disk.read(&mut streams, cells, *pattern);
        assert!(faults + requests < 80, "{case}: {faults} + {requests}");
        assert_eq!(disk.read(&mut Streams::default(), cells, *pattern), (0, 0));
    }
}

#[test]
fn spaced_lookups_read_only_their_pages() {
    for stride in [2, 10, 100] {
        let (disk, cells) = (Disk::default(), (0..CELLS).step_by(stride));
        let cells: Vec<_> = cells.collect();
        disk.read(&mut Streams::default(), &cells, Pattern::Point);
        assert!(disk.cached.borrow().len() <= 3 * cells.len());
    }
}

#[test]
fn cold_lookups_wait_once_each() {
    /// A request is in flight until the first access waits for it.
    #[derive(Default)]
    struct Slow(Cell<bool>, Cell<usize>);
    impl Pages for Slow {
        fn waits_for_disk(&self, _: usize) -> bool {
            self.1.set(self.1.get() + usize::from(!self.0.take()));
            true
        }

        fn will_need(&self, _: Range<usize>) {
            self.0.set(true);
        }
    }
    let disk = Slow::default();
    for cell in (0..CELLS).step_by(10) {
        load(&disk, cell * CELL..(cell + 1) * CELL);
        disk.0.set(false);
    }
    assert_eq!(disk.1.get(), 1, "waits before the cell was requested");
}

#[test]
fn a_large_value_is_one_request() {
    let disk = Disk::default();
    load(&disk, 100..1 << 20);
    assert_eq!((disk.faults.get(), disk.requests.get()), (1, 1));
    assert_eq!(disk.cached.borrow().len(), 256);
}
