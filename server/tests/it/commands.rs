//! Programs beside the server that share its binary: the gateway and the proxies, in front of real servers.
mod discovery;
mod dns;
mod fallback;
mod gateway;
mod grpc_proxy;
mod http_proxy;
mod leasing;

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use varve_client::{Client, Config};

use crate::harness::{Member, Program, binary, scratch};

const PATIENCE: Duration = Duration::from_mins(1);

/// A process that ends with this.
pub(crate) struct Process {
    child: Child,
    log: std::path::PathBuf,
}

impl Process {
    /// Starts the server's binary with these arguments; output goes to a file in `dir`.
    fn start(dir: &Path, args: &[&str]) -> Self {
        Self::run(dir, Command::new(binary().path).args(args))
    }

    pub(crate) fn run(dir: &Path, command: &mut Command) -> Self {
        let number = std::fs::read_dir(dir).unwrap().count();
        let log = dir.join(format!("process-{number}.log"));
        let sink = std::fs::File::create(&log).unwrap();
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(name);
            }
        }
        command
            .stdin(Stdio::null())
            .stdout(sink.try_clone().unwrap())
            .stderr(sink);
        Self {
            child: command.spawn().unwrap(),
            log,
        }
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap()).into_owned()
    }

    /// Waits until something is printed, or until it ends.
    pub(crate) fn wait_for(&mut self, text: &str) {
        let began = Instant::now();
        while !self.output().contains(text) {
            let ended = self.child.try_wait().unwrap().is_some();
            // What it printed last may have come since.
            assert!(
                !ended || self.output().contains(text),
                "it ended: {}",
                self.output()
            );
            assert!(began.elapsed() < PATIENCE, "no {text:?}: {}", self.output());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until it has ended with a failure; what it printed.
    fn refused(mut self) -> String {
        let began = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                assert!(!status.success(), "{}", self.output());
                return self.output();
            }
            assert!(
                began.elapsed() < PATIENCE,
                "it does not end: {}",
                self.output()
            );
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Runs `test` with a member that serves the v2 API.
fn with_v2_member(mut program: Program, test: impl Fn(&Path, &Member)) {
    program.flags.push("--enable-v2".to_owned());
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = program;
    test(dir.path(), &member);
}

/// A request with a form, as curl sends it; status and body of the answer.
fn ask(address: Ipv4Addr, port: u16, method: &str, path: &str, form: &str) -> (u16, String) {
    let mut stream = TcpStream::connect((address, port)).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(20)))
        .unwrap();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {}\r\n\r\n{form}",
        form.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let status = answer.split(' ').nth(1).unwrap().parse().unwrap();
    let body = answer.split_once("\r\n\r\n").unwrap().1;
    (status, body.to_owned())
}

fn client(endpoint: &str) -> Client {
    Client::new(&Config::new([endpoint]))
        .unwrap()
        .with_timeout(Duration::from_secs(20))
}

fn block_on<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().unwrap().block_on(test)
}
