//! Finds and signals the processes that this one has started, directly or not.
//!
//! A process group would not do: commands such as `timeout` leave it, and a separate group loses the terminal.
use std::io;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process};

/// The time for killed processes to exit before the next search.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug)]
struct Process {
    id: Pid,
    parent: Pid,
    is_zombie: bool,
}

impl Process {
    /// Parses a process ID, and a state that is followed by the parent's ID.
    fn parse(id: &str, rest: &str) -> Option<Self> {
        let pid = |text: &str| Pid::from_raw(text.parse().ok().filter(|id| *id > 0)?);
        let mut fields = rest.split_ascii_whitespace();
        Some(Self {
            id: pid(id)?,
            is_zombie: fields.next()?.starts_with('Z'),
            parent: pid(fields.next()?)?,
        })
    }
}

#[cfg(target_os = "linux")]
fn all_processes() -> io::Result<Vec<Process>> {
    if std::fs::read_link("/proc/self")?.as_os_str() != &*std::process::id().to_string() {
        return Err(io::Error::other("/proc belongs to another PID namespace"));
    }
    // Any of them can exit meanwhile.
    let read = |entry: std::fs::DirEntry| {
        let id = entry.file_name().into_string().ok()?;
        id.parse::<u32>().ok()?;
        let stat = std::fs::read(entry.path().join("stat")).ok()?;
        // The program's name comes first, in parentheses, and can contain any byte.
        Process::parse(&id, String::from_utf8_lossy(&stat).rsplit_once(')')?.1)
    };
    Ok(std::fs::read_dir("/proc")?
        .flatten()
        .filter_map(read)
        .collect())
}

#[cfg(not(target_os = "linux"))]
fn all_processes() -> io::Result<Vec<Process>> {
    let mut ps = std::process::Command::new("/bin/ps");
    let ps = ps.args(["-A", "-o", "pid=,state=,ppid="]);
    let ps = ps.stdout(std::process::Stdio::piped()).spawn()?;
    let own_id = ps.id().to_string();
    let output = ps.wait_with_output()?;
    let parse = |line: &str| {
        let (id, rest) = line.trim_start().split_once(' ')?;
        Process::parse(id, rest).filter(|_| id != own_id)
    };
    Ok(String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(parse)
        .collect())
}

/// The processes that this one starts from now on, and theirs.
#[derive(Debug)]
pub(super) struct Descendants {
    /// Earlier children, which a shell can leave behind when it executes this program.
    unrelated: Vec<Pid>,
}

impl Descendants {
    /// On Linux, orphans become this process's children from now on, so that they can still be found.
    pub(super) fn track() -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        rustix::process::set_child_subreaper(Some(getpid()))?;
        let earlier = Self {
            unrelated: Vec::new(),
        }
        .list()?;
        let unrelated = earlier.iter().map(|process| process.id).collect();
        Ok(Self { unrelated })
    }

    /// Parents come first, so that a shell is stopped before it can react to its child's exit.
    fn list(&self) -> io::Result<Vec<Process>> {
        let mut others = all_processes()?;
        others.retain(|process| !self.unrelated.contains(&process.id));
        let (mut found, mut parent) = (Vec::new(), getpid());
        for visited in 0.. {
            found.extend(others.extract_if(.., |process| process.parent == parent));
            match found.get(visited) {
                Some(next) => parent = next.id,
                None => break,
            }
        }
        Ok(found)
    }

    /// Sends `signal` to all of them, and returns whether any was running.
    ///
    /// # Errors
    /// The only ones that are running belong to another user.
    pub(super) fn signal(&self, signal: Signal) -> io::Result<bool> {
        let (mut was_running, mut denied) = (false, None);
        for process in self.list()? {
            // A zombie can still have threads.
            match kill_process(process.id, signal) {
                _ if process.is_zombie => {}
                Err(Errno::PERM) => denied = Some(process.id),
                _ => was_running = true,
            }
        }
        match denied {
            Some(id) if !was_running => Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("process {} belongs to another user", id.as_raw_nonzero()),
            )),
            _ => Ok(was_running),
        }
    }

    /// Kills all of them, including those that they start meanwhile.
    pub(super) async fn kill(&self) -> io::Result<()> {
        while self.signal(Signal::KILL)? {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }
}
