//! Counts the allocations and system calls of every thread except the one that creates the [`Meter`].
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use varve_testkit::{Process, TIMEOUT};

/// How often a thread waits depends on the scheduler. Reading the clock is a system call only on some machines.
const UNCOUNTED: &str =
    "trace=!futex,sched_yield,/epoll_p?wait,clock_nanosleep,clock_gettime,restart_syscall";

static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_CLIENT: Cell<bool> = const { Cell::new(false) };
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct Counting;

#[expect(unsafe_code, reason = "the allocator trait is unsafe")]
// SAFETY: every block is the system allocator's, unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(usize::from(!IS_CLIENT.get()), Relaxed);
        // SAFETY: the caller meets the same requirements.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the block came from `System`, with this layout.
        unsafe { System.dealloc(block, layout) }
    }
}

/// The names of a [`Cost`]'s elements.
pub(crate) const UNITS: [&str; 3] = ["system calls", "syncs", "allocations"];
pub(crate) type Cost = [usize; 3];

pub(crate) struct Meter {
    _strace: Process,
    trace: File,
    /// Starts the client thread's lines.
    client_prefix: String,
    /// The end of the trace, if it is not a complete line yet.
    unread: String,
}

impl Meter {
    pub(crate) fn attach(dir: &Path) -> Self {
        IS_CLIENT.set(true);
        let path = dir.join("trace");
        let mut command = Command::new("strace");
        command.args([
            "-f",
            "-s0",
            "-e",
            UNCOUNTED,
            "-p",
            &std::process::id().to_string(),
            "-o",
        ]);
        let mut strace = Process::spawn(command.arg(&path), dir.join("strace.log")).unwrap();
        strace.wait_for_output(TIMEOUT, "attached").unwrap();
        Self {
            _strace: strace,
            trace: File::open(path).unwrap(),
            client_prefix: format!("{} ", rustix::thread::gettid().as_raw_nonzero()),
            unread: String::new(),
        }
    }

    /// The cost since the previous call.
    pub(crate) fn take(&mut self) -> Cost {
        self.take_with("sync(")
    }

    /// The calls of `mincore` since the previous call, or since [`take`](Self::take).
    pub(crate) fn take_mincore_calls(&mut self) -> usize {
        self.take_with("mincore(")[1]
    }

    /// Counts the calls that contain `pattern` in place of the syncs.
    fn take_with(&mut self, pattern: &str) -> Cost {
        // Reading is traced too, so the file never ends.
        let available =
            self.trace.metadata().unwrap().len() - self.trace.stream_position().unwrap();
        (&self.trace)
            .take(available)
            .read_to_string(&mut self.unread)
            .unwrap();
        let complete = self.unread.rfind('\n').map_or(0, |end| end + 1);
        let text: String = self.unread.drain(..complete).collect();
        let calls = text
            .lines()
            .filter(|line| !line.starts_with(&self.client_prefix) && !line.contains("resumed>"));
        let matches = calls.clone().filter(|line| line.contains(pattern)).count();
        [calls.count(), matches, ALLOCATIONS.swap(0, Relaxed)]
    }
}
