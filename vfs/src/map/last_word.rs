//! The last word of a process that cannot read a file through its map.
//!
//! A page that the disk does not deliver, or that somebody cut off the file, raises SIGBUS, which ends the
//! process and explains nothing. The handler here writes file and offset to standard error first. Then it puts
//! the disposition back that it found and returns: the read is tried again, and the process ends by the signal
//! as it would have without us. Of faults elsewhere it says nothing and steps aside the same way.
//!
//! # Invariants
//! 1. The handler allocates nothing, takes no lock and calls only what signal-safety(7) lists.
//! 2. A region is freed only when no handler looks at it: its place is emptied first, then [`LOOKING`] has to be
//!    zero once. A handler counts itself before it looks at any place. All of this is sequentially consistent.
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::ptr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::SeqCst};

use libc::{c_int, c_void, sigaction, siginfo_t};

/// Maps that are known at the same time; faults in more of them go without a word. A store of many segments has
/// a map of each.
const PLACES: usize = 4096;

/// On Apple systems and FreeBSD, the codes of signals sent by a process start here. The `libc` crate does not define this one everywhere.
const BSD_SI_USER: c_int = 0x10001;

static REGIONS: [AtomicPtr<Region>; PLACES] = [const { AtomicPtr::new(ptr::null_mut()) }; PLACES];

/// Handlers that look at regions now.
static LOOKING: AtomicUsize = AtomicUsize::new(0);

/// What to do with SIGBUS was decided before; `None` if it could not be asked for.
static PREVIOUS: OnceLock<Option<sigaction>> = OnceLock::new();

/// What the handler knows of a map.
struct Region {
    start: usize,
    len: usize,
    /// The sentence up to the offset.
    words: Vec<u8>,
}

/// A map that the handler knows, until this is dropped.
#[derive(Debug)]
pub(super) struct Known {
    place: Option<usize>,
}

impl Known {
    /// To be dropped before the map is.
    pub(super) fn new(start: usize, len: usize, path: &Path) -> Self {
        install();
        let mut words = b"fatal: failed to read ".to_vec();
        words.extend_from_slice(path.as_os_str().as_bytes());
        words.extend_from_slice(b" at offset ");
        let region = Box::into_raw(Box::new(Region { start, len, words }));
        let free = |place: &AtomicPtr<Region>| {
            place
                .compare_exchange(ptr::null_mut(), region, SeqCst, SeqCst)
                .is_ok()
        };
        let place = REGIONS.iter().position(free);
        if place.is_none() {
            // SAFETY: made by `Box::into_raw` above, and no place took it.
            drop(unsafe { Box::from_raw(region) });
        }
        Self { place }
    }
}

impl Drop for Known {
    fn drop(&mut self) {
        let Some(place) = self.place else { return };
        let region = REGIONS[place].swap(ptr::null_mut(), SeqCst);
        while LOOKING.load(SeqCst) > 0 {
            std::hint::spin_loop();
        }
        // SAFETY: made by `Box::into_raw`; only this value empties the place, and no handler that could have
        // seen the pointer is still looking (module invariant 2).
        drop(unsafe { Box::from_raw(region) });
    }
}

/// Once in a process. Where the system refuses, faults are as silent as without us.
fn install() {
    PREVIOUS.get_or_init(|| {
        let previous = disposition(None)?;
        let mut ours = previous;
        ours.sa_sigaction = on_bus_error as extern "C" fn(_, _, _) as usize;
        ours.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        disposition(Some(&ours))
    });
}

/// What SIGBUS does now; with `new`, what it did before.
fn disposition(new: Option<&sigaction>) -> Option<sigaction> {
    // SAFETY: a C struct of numbers and an optional function; all zeros is a valid value.
    let mut old: sigaction = unsafe { std::mem::zeroed() };
    let new = new.map_or(ptr::null(), ptr::from_ref);
    // SAFETY: both pointers are null or valid for the call, and a new handler is one of `on_bus_error`'s type
    // or what the system gave us.
    let done = unsafe { sigaction(libc::SIGBUS, new, &raw mut old) };
    (done == 0).then_some(old)
}

extern "C" fn on_bus_error(signal: c_int, info: *mut siginfo_t, _: *mut c_void) {
    // SAFETY: with SA_SIGINFO the kernel passes a valid pointer.
    let info = unsafe { &*info };
    // Sent by a process, not raised by an access.
    let sent = info.si_code <= 0 || info.si_code >= BSD_SI_USER;
    if !sent {
        // SAFETY: the kernel fills in the address for every SIGBUS that an access raised.
        tell(unsafe { info.si_addr() } as usize);
    }
    if let Some(Some(previous)) = PREVIOUS.get() {
        disposition(Some(previous));
    }
    if sent {
        // SAFETY: no memory is touched; it is delivered when this handler returns.
        unsafe { libc::raise(signal) };
    }
}

/// Says which file and offset an address stands for, if it is in a map of ours.
fn tell(address: usize) {
    LOOKING.fetch_add(1, SeqCst);
    for place in &REGIONS {
        // SAFETY: null, or a region that is not freed while `LOOKING` counts us (module invariant 2).
        let Some(region) = (unsafe { place.load(SeqCst).as_ref() }) else {
            continue;
        };
        if let Some(offset) = address.checked_sub(region.start)
            && offset < region.len
        {
            let mut digits = [0; 20];
            say(&region.words);
            say(decimal(offset, &mut digits));
            say(b": disk read error or truncated file; terminating with SIGBUS\n");
            break;
        }
    }
    LOOKING.fetch_sub(1, SeqCst);
}

fn say(words: &[u8]) {
    // SAFETY: the buffer is valid for its length.
    let _written = unsafe { libc::write(libc::STDERR_FILENO, words.as_ptr().cast(), words.len()) };
}

fn decimal(mut number: usize, digits: &mut [u8; 20]) -> &[u8] {
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b"0123456789"[number % 10];
        number /= 10;
        if number == 0 {
            return &digits[at..];
        }
    }
}
