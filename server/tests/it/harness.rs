//! Selects the server under test and runs it as a single-member cluster.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use tempfile::TempDir;
pub(crate) use varve_testkit::{CLIENT_PORT, PEER_PORT, loopback_address as own_address};
use varve_testkit::{
    ClusterPermit, HttpRequest, Process, Signal, TIMEOUT, is_healthy, member_args,
};

/// The shared deadline as flags of etcdctl and varvectl, for a command that is not expected to time out.
pub(crate) const DIAL_TIMEOUT: &str = "--dial-timeout=120s";
pub(crate) const COMMAND_TIMEOUT: &str = "--command-timeout=120s";
const _: () = assert!(TIMEOUT.as_secs() == 120, "update the flags");

/// Whether the server under test is Varve, not an etcd that checks the tests.
pub(crate) fn is_varve() -> bool {
    std::env::var_os("VARVE_TEST_BINARY").is_none()
}

/// The server under test.
pub(crate) fn binary() -> Program {
    match std::env::var_os("VARVE_TEST_BINARY") {
        Some(path) => Program {
            path: path.into(),
            flags: Vec::new(),
        },
        None => Program {
            path: env!("CARGO_BIN_EXE_varve").into(),
            flags: vec!["--compat-version=3.5".to_owned()],
        },
    }
}

/// The flag for the storage engine that the tests are run with: `VARVE_TEST_BACKEND`, `lsm`, or `mixed` for one member in
/// two. None for other programs, where a directory has an engine already, and where a test chooses (`flags`).
pub(crate) fn engine_flag(
    program: &Program,
    data_dir: &Path,
    address: Ipv4Addr,
    flags: &[String],
) -> Option<String> {
    let engine = std::env::var("VARVE_TEST_BACKEND").ok()?;
    let ours = program.path == Path::new(env!("CARGO_BIN_EXE_varve"));
    let chosen = flags.iter().any(|flag| flag.starts_with("--backend="));
    if !ours || chosen || data_dir.join("member/snap/db").exists() {
        return None;
    }
    let mixed = engine == "mixed";
    match address.octets()[3] % 2 {
        0 if mixed => None,
        _ if mixed => Some("--backend=lsm".to_owned()),
        _ => Some(format!("--backend={engine}")),
    }
}

/// A program that takes etcd's flags, and flags it always gets.
#[derive(Debug, Clone)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) flags: Vec<String>,
}

impl Program {
    /// Returns its command line. A non-empty `wrapper`, such as `taskset -c 1`, must exec the program.
    pub(crate) fn command(&self, wrapper: &[String]) -> Command {
        let mut command = match wrapper {
            [] => Command::new(&self.path),
            [program, args @ ..] => {
                let mut command = Command::new(program);
                command.args(args).arg(&self.path);
                command
            }
        };
        command.args(&self.flags);
        command
    }
}

/// A program of etcd 3.5.1 (`etcd`, `etcdctl`, `etcdutl`), or the reason why there is none.
pub(crate) fn etcd_351(name: &str) -> Result<PathBuf, String> {
    let dir = std::env::var_os("VARVE_ETCD_DIR")
        .ok_or("VARVE_ETCD_DIR is not set; see CONTRIBUTING.md")?;
    let path = PathBuf::from(dir).join(name);
    if path.is_file() {
        Ok(path)
    } else {
        Err(format!("there is no {}", path.display()))
    }
}

/// Fails a test of Varve-specific behavior if `VARVE_TEST_BINARY` selects another server.
#[track_caller]
pub(crate) fn require_varve() {
    assert!(
        is_varve(),
        "this test is specific to Varve; unset VARVE_TEST_BINARY"
    );
}

/// Defines the tests `$test::varve` and `$test::etcd`, which call `$test` with each server.
macro_rules! test_varve_and_etcd {
    ($test:ident) => {
        mod $test {
            #[test]
            fn varve() {
                super::$test(crate::harness::binary());
            }

            #[test]
            #[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
            fn etcd() {
                super::$test(crate::cluster::group::etcd().unwrap());
            }
        }
    };
}
pub(crate) use test_varve_and_etcd;

/// A directory on the disk that the build uses (a temporary directory may be in memory, where
/// fsync means nothing).
pub(crate) fn scratch() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// A member of a one-member cluster: where it lives and what it is called. Starts servers.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) data_dir: PathBuf,
    pub(crate) address: Ipv4Addr,
    pub(crate) program: Program,
    /// Flags after those that make it this member.
    pub(crate) flags: Vec<String>,
    /// Whether the database has to be etcd's file.
    pub(crate) etcds_file: bool,
    /// See [`Program::command`].
    pub(crate) wrapper: Vec<String>,
    pub(crate) permit: ClusterPermit,
}

/// A running server.
#[derive(Debug)]
pub(crate) struct Server {
    process: Process,
    pub(crate) address: Ipv4Addr,
    _permit: ClusterPermit,
}

/// A server that ended instead of becoming healthy.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) status: ExitStatus,
    /// Everything it printed.
    pub(crate) output: String,
}

impl Member {
    /// A new member with its data under `dir`, run by the server under test.
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            data_dir: dir.join("data"),
            address: own_address(),
            program: binary(),
            // A single member elects itself after one election timeout: keep the wait short.
            flags: ["--heartbeat-interval=20", "--election-timeout=200"]
                .map(str::to_owned)
                .into(),
            etcds_file: false,
            wrapper: Vec::new(),
            permit: ClusterPermit::acquire(),
        }
    }

    /// The same with its database in etcd's file, whatever engine the tests are run with.
    pub(crate) fn in_etcds_file(mut self) -> Self {
        self.etcds_file = true;
        self
    }

    /// The same with 16 runtime workers, so that its memory use does not depend on the host's number of CPUs.
    pub(crate) fn with_many_workers(mut self) -> Self {
        self.wrapper = ["env", "TOKIO_WORKER_THREADS=16"].map(str::to_owned).into();
        self
    }

    /// The command line that starts it.
    pub(crate) fn command(&self) -> Command {
        let client = format!("http://{}:{CLIENT_PORT}", self.address);
        let peer = format!("http://{}:{PEER_PORT}", self.address);
        let mut command = self.program.command(&self.wrapper);
        command
            .args(member_args("s1", &self.data_dir, &client, &peer))
            .args(["--initial-cluster", &format!("s1={peer}")])
            .args(["--initial-cluster-token", "tkn"]);
        let (program, dir) = (&self.program, &self.data_dir);
        if !self.etcds_file {
            command.args(engine_flag(program, dir, self.address, &self.flags));
        }
        command.args(&self.flags);
        command
    }

    /// Starts it and waits until it is healthy.
    pub(crate) fn start(&self) -> Server {
        match self.try_start() {
            Ok(server) => server,
            Err(refused) => panic!(
                "the server ended with {}: {}",
                refused.status, refused.output
            ),
        }
    }

    /// Starts it and waits until it is healthy or has ended.
    pub(crate) fn try_start(&self) -> Result<Server, Refused> {
        let mut process = self.spawn();
        if let Err(error) = process.wait_until(TIMEOUT, |_| is_healthy((self.address, CLIENT_PORT)))
        {
            let status = process.try_wait().unwrap();
            return Err(Refused {
                status: status.unwrap_or_else(|| panic!("{error}")),
                output: process.output(),
            });
        }
        Ok(Server {
            process,
            address: self.address,
            _permit: self.permit.clone(),
        })
    }

    fn spawn(&self) -> Process {
        Process::spawn(&mut self.command(), self.data_dir.with_extension("log")).unwrap()
    }

    /// Starts it and kills it after `life`, whatever it was doing.
    pub(crate) fn start_and_kill_after(&self, life: Duration) {
        let mut process = self.spawn();
        std::thread::sleep(life);
        process.kill().unwrap();
    }

    /// Starts it and expects it to end on its own with an error.
    pub(crate) fn start_refused(&self) -> Refused {
        match self.try_start() {
            Ok(server) => panic!("the server started: {}", server.output()),
            Err(refused) => {
                assert!(
                    !refused.status.success(),
                    "it ended with success: {}",
                    refused.output
                );
                refused
            }
        }
    }
}

impl Server {
    /// `http://address:port` of the client listener.
    pub(crate) fn url(&self) -> String {
        format!("http://{}:{CLIENT_PORT}", self.address)
    }

    /// Everything it has printed, in all its lives on this directory.
    pub(crate) fn output(&self) -> String {
        self.process.log()
    }

    /// The process.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// The most memory it ever had in RAM, in bytes.
    pub(crate) fn peak_bytes(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.unwrap().trim().trim_end_matches(" kB");
        kib.parse::<u64>().unwrap() * 1024
    }

    /// Kills it with SIGKILL and waits for its end.
    pub(crate) fn kill(mut self) {
        self.process.kill().unwrap();
    }

    /// Waits until it ends by itself.
    pub(crate) fn ended(mut self) -> Refused {
        let status = self.wait_end();
        let output = self.output();
        Refused { status, output }
    }

    /// Sends SIGTERM and waits for it to exit.
    pub(crate) fn stop(mut self) {
        self.process.stop(TIMEOUT).unwrap();
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }

    /// Waits for it to exit.
    pub(crate) fn wait_end(&mut self) -> ExitStatus {
        self.process.wait(TIMEOUT).unwrap()
    }

    /// GET of a path of the client listener: the body of an answer with status 200.
    pub(crate) fn get(&self, path: &str) -> Option<String> {
        get(self.address, path)
    }
}

/// GET of a path of the client listener at an address: the body of an answer with status 200.
pub(crate) fn get(address: Ipv4Addr, path: &str) -> Option<String> {
    get_at((address, CLIENT_PORT), path)
}

/// The same of the listener for other members.
pub(crate) fn get_from_peer(address: Ipv4Addr, path: &str) -> Option<String> {
    get_at((address, PEER_PORT), path)
}

fn get_at(address: (Ipv4Addr, u16), path: &str) -> Option<String> {
    // Callers poll members that may be frozen, so one request must not use up their deadline.
    let request = HttpRequest::get(path).timeout(TIMEOUT / 4);
    let response = request.send(address).ok()?;
    (response.status() == 200).then(|| response.text())
}

/// Prints a plan of `varve recover` with these arguments, and applies it. Returns the output of the last command.
pub(crate) fn recover<S: AsRef<std::ffi::OsStr>>(args: &[S]) -> Result<String, String> {
    let run = |more: &[&str]| {
        let mut command = Command::new(binary().path);
        let output = command
            .arg("recover")
            .args(args)
            .args(more)
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    };
    let plan = run(&[])?;
    let (_, id) = plan.rsplit_once("--apply ").expect(&plan);
    run(&["--apply", id.split_whitespace().next().unwrap()])
}
