//! A workload for the server: a lagging member installs a snapshot, accepts writes, defragments and stops.
//!
//! Of the three members, only `b` is on the recorded disk. Writes are acknowledged while `c` is stopped, so that the
//! quorum includes `b`. A check starts `b` with a copy of `c` from before the first write, which gives it a quorum but
//! cannot give it any lost data.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use varve_mvcc::vfs::DynFs;

use crate::disk::run;
use crate::model::{self, Rows, Step, put, thin_out};
use crate::workload::{Acknowledge, Workload};

const PEERS: &str = "a=http://127.0.0.1:2381,b=http://127.0.0.1:2382,c=http://127.0.0.1:2383";
const SCRATCH: &str = "/tmp/cluster";
const A_DIR: &str = "/tmp/cluster/a";
const C_DIR: &str = "/tmp/cluster/c";
const OLD_C_DIR: &str = "/tmp/cluster/old-c";
/// In the guest's time, which does not depend on the host's load.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Enough entries for a Raft snapshot.
const MISSED_WRITES: usize = 20;

/// The value is the storage engine.
pub(crate) struct Cluster(pub &'static str);

fn steps() -> Vec<Step> {
    let mut steps = vec![Step::Write(put(0..120, 500, 1))];
    steps.extend((0..MISSED_WRITES).map(|key| Step::Write(put([key], 100, 2))));
    steps.extend([
        Step::Write(thin_out(120)),
        Step::Reclaim,
        Step::Write(put(0..3, 100, 3)),
    ]);
    steps
}

impl Workload for Cluster {
    fn run(&self, _: &DynFs, dir: &Path, acknowledge: Acknowledge<'_>) -> Result<()> {
        run("rm", &["-rf", SCRATCH])?;
        fs::create_dir(SCRATCH)?;
        let (steps, b_dir) = (steps(), dir.join("b"));
        let a = self.start("a", 1, A_DIR)?;
        let b = self.start("b", 2, &b_dir)?;
        let c = self.start("c", 3, C_DIR)?;
        // A new member does not vote until it has caught up.
        for member in [&a, &b, &c] {
            member.read()?;
        }
        c.stop()?;
        run("cp", &["-a", C_DIR, OLD_C_DIR])?;
        b.read()?;
        a.execute(&steps[0])?;
        b.stop()?;
        acknowledge(1)?;

        let c = self.start("c", 3, C_DIR)?;
        c.read()?;
        for step in &steps[1..=MISSED_WRITES] {
            a.execute(step)?;
        }
        // Otherwise the leader could still have the missed entries.
        a.wait_for(|| a.has_logged("saved snapshot"))?;
        let b = self.start("b", 2, &b_dir)?;
        b.read()?;
        b.has_logged("applied snapshot")?;
        c.stop()?;
        b.read()?;
        for (done, step) in (1..).zip(&steps).skip(1 + MISSED_WRITES) {
            b.execute(step)?;
            acknowledge(done)?;
        }
        b.stop()
    }

    fn check(&self, dir: &Path, acknowledged: usize) -> Result<()> {
        run("rm", &["-rf", C_DIR])?;
        run("cp", &["-a", OLD_C_DIR, C_DIR])?;
        let b_dir = dir.join("b");
        let b = self.start("b", 2, &b_dir)?;
        let _c = self.start("c", 3, C_DIR)?;
        model::check(&b.read()?, &steps(), acknowledged)?;
        b.stop()?;
        let b_dir = b_dir.to_string_lossy();
        run("varveutl", &["verify", "--data-dir", &b_dir])
    }
}

impl Cluster {
    fn start(&self, name: &str, number: u16, dir: impl AsRef<Path>) -> Result<Member> {
        let port = 2370 + number;
        let log = Path::new(SCRATCH).join(format!("{name}.log"));
        // A repair would hide a corrupt database. Generating the console's key takes seconds under emulation.
        let flags = format!(
            "--name={name} --backend={engine} --initial-cluster={PEERS} --auto-repair=false \
             --listen-peer-urls=http://127.0.0.1:{peer} --initial-advertise-peer-urls=http://127.0.0.1:{peer} \
             --listen-client-urls=http://127.0.0.1:{port} --advertise-client-urls=http://127.0.0.1:{port} \
             --snapshot-count=15 --snapshot-catchup-entries=1 --console=false",
            engine = self.0,
            peer = 2380 + number,
        );
        let process = Command::new("varve")
            .args(flags.split(' '))
            .arg("--data-dir")
            .arg(dir.as_ref())
            .stderr(File::create(&log)?)
            .spawn()?;
        let process = RefCell::new(process);
        Ok(Member { process, port, log })
    }
}

/// A server process, which is killed on drop.
struct Member {
    process: RefCell<Child>,
    port: u16,
    log: PathBuf,
}

impl Member {
    fn post(&self, method: &str, request: &Value) -> Result<Value> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let body = request.to_string();
        let length = body.len();
        let request =
            format!("POST /v3/{method} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (header, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        ensure!(
            header.split(' ').nth(1) == Some("200"),
            "{method} failed: {response}"
        );
        Ok(serde_json::from_str(body)?)
    }

    fn execute(&self, step: &Step) -> Result<()> {
        if let Step::Write(changes) = step {
            let mut operations = Vec::new();
            for (key, value) in changes {
                let key = BASE64_STANDARD.encode(key);
                operations.push(match value.as_ref().map(|v| BASE64_STANDARD.encode(v)) {
                    Some(value) => json!({"request_put": {"key": key, "value": value}}),
                    None => json!({"request_delete_range": {"key": key}}),
                });
            }
            self.post("kv/txn", &json!({"success": operations}))?;
        } else {
            let revision = &self.range()?["header"]["revision"];
            let request = json!({"revision": revision, "physical": true});
            self.post("kv/compaction", &request)?;
            self.post("maintenance/defragment", &json!({}))?;
        }
        Ok(())
    }

    /// A linearizable read of all keys, which waits for a leader.
    fn range(&self) -> Result<Value> {
        let all = json!({"key": "AA==", "range_end": "AA=="});
        self.wait_for(|| self.post("kv/range", &all))
    }

    fn read(&self) -> Result<Rows> {
        let response = self.range()?;
        let decode = |text: &Value| BASE64_STANDARD.decode(text.as_str().unwrap_or_default());
        let pairs = response["kvs"].as_array().into_iter().flatten();
        pairs
            .map(|pair| Ok((decode(&pair["key"])?.into(), decode(&pair["value"])?.into())))
            .collect()
    }

    fn has_logged(&self, message: &str) -> Result<()> {
        let log = fs::read_to_string(&self.log)?;
        ensure!(log.contains(message), "`{message}` is not in:\n{log}");
        Ok(())
    }

    fn wait_for<T>(&self, attempt: impl Fn() -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match attempt() {
                Err(_) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(200));
                }
                result => return result.map_err(|error| self.with_log(&error)),
            }
        }
    }

    fn with_log(&self, error: &anyhow::Error) -> anyhow::Error {
        let log = fs::read_to_string(&self.log).unwrap_or_else(|error| error.to_string());
        anyhow!("{error:#}; the member logged:\n{log}")
    }

    fn stop(self) -> Result<()> {
        kill_process(Pid::from_child(&self.process.borrow()), Signal::TERM)?;
        let exited = || self.process.borrow_mut().try_wait();
        let status = self.wait_for(|| exited()?.context("the member did not stop"))?;
        if status.success() || status.signal() == Some(Signal::TERM.as_raw()) {
            return Ok(());
        }
        Err(self.with_log(&anyhow!("{status}")))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.process.get_mut().kill());
        drop(self.process.get_mut().wait());
    }
}
