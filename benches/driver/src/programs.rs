//! Finds, builds and runs servers and load generators.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::args::{Args, words};
use crate::cgroup::Limit;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// A command line, with a name for tables.
#[derive(Clone)]
pub(crate) struct Program {
    pub(crate) name: String,
    words: Vec<String>,
}

impl Program {
    pub(crate) fn new(path: &str) -> Self {
        let (name, words) = (path.into(), vec![path.into()]);
        Self { name, words }
    }

    pub(crate) fn named(mut self, name: &str) -> Self {
        self.name = name.into();
        self
    }

    /// Appends arguments that are separated by spaces. Use [`Self::args`] for paths.
    pub(crate) fn with(&self, flags: impl AsRef<str>) -> Self {
        self.args(words(flags.as_ref()))
    }

    pub(crate) fn args(&self, args: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut this = self.clone();
        this.words.extend(args.into_iter().map(Into::into));
        this
    }

    /// Appends a flag unless it is already set.
    pub(crate) fn with_default(&self, flag: &str, value: u64) -> Self {
        let is_set = self.words.iter().any(|word| word.starts_with(flag));
        self.args((!is_set).then(|| format!("{flag}={value}")))
    }

    /// Runs this program through `wrapper`, which must keep the process ID.
    pub(crate) fn under(&self, wrapper: &Self) -> Self {
        wrapper.args(&self.words).named(&self.name)
    }

    /// Restricts the program to one core, if the machine has several. Go derives `GOMAXPROCS` from this.
    pub(crate) fn pinned(&self, core: usize) -> Self {
        let core = core.min(cores() - 1);
        self.under(&Self::new("taskset").with(format!("-c {core}")))
    }

    /// Runs the program in `limit`, of which it may use `mib`. Go does not read that from the cgroup.
    pub(crate) fn limited(&self, limit: &Limit, mib: u64) -> Self {
        let join = r#"echo $$ > "$0/cgroup.procs" && exec "$@""#;
        let wrapper = Self::new("env").with(format!("GOMEMLIMIT={}MiB", mib * 2 / 3));
        self.under(&wrapper.args(["sh", "-c", join, &limit.dir().to_string_lossy()]))
    }

    /// The process is killed when the thread that started it exits, even if the driver is killed.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new("setpriv");
        command.arg("--pdeathsig=KILL").args(&self.words);
        command
    }

    /// Runs the program with the driver's stdout and stderr.
    pub(crate) fn run(&self) -> Result<()> {
        let status = self.command().status().context("failed to run setpriv")?;
        ensure!(status.success(), "{} failed ({status})", self.name);
        Ok(())
    }

    pub(crate) fn output(&self) -> Result<String> {
        let output = self.command().output().context("failed to run setpriv")?;
        let [out, err] = [&output.stdout, &output.stderr].map(|b| String::from_utf8_lossy(b));
        ensure!(output.status.success(), "{} failed: {err}{out}", self.name);
        Ok(out.into())
    }

    pub(crate) fn json(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.output()?)?)
    }

    pub(crate) fn piped(&self) -> Result<Piped> {
        let mut command = self.command();
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let output = BufReader::new(child.stdout.take().context("stdout is not a pipe")?);
        Ok(Piped { child, output })
    }
}

/// A program that exchanges lines with the driver. Dropping it kills the process.
pub(crate) struct Piped {
    pub(crate) child: Child,
    output: BufReader<ChildStdout>,
}

impl Piped {
    pub(crate) fn line(&mut self) -> Result<String> {
        let line = (&mut self.output).lines().next();
        Ok(line.context("a client exited early")??)
    }

    pub(crate) fn json(&mut self) -> Result<Value> {
        Ok(serde_json::from_str(&self.line()?)?)
    }

    pub(crate) fn send(&mut self, line: &str) -> Result<()> {
        let input = self.child.stdin.as_mut().context("stdin is closed")?;
        Ok(input.write_all(format!("{line}\n").as_bytes())?)
    }
}

impl Drop for Piped {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn target_dir() -> String {
    std::env::var("CARGO_TARGET_DIR").unwrap_or_else(|_| format!("{ROOT}/target"))
}

/// Builds a package of `benches/clients`, which use etcd's Go client.
pub(crate) fn go_client(package: &str) -> Result<Program> {
    let binary = std::path::absolute(format!("{}/{package}-go", target_dir()))?;
    let (binary, source) = (
        binary.to_string_lossy(),
        format!("{ROOT}/benches/clients/{package}"),
    );
    Program::new("go")
        .args(["build", "-C", &source, "-buildvcs=false", "-o", &binary])
        .run()?;
    Ok(Program::new(&binary))
}

pub(crate) fn script(name: &str) -> Program {
    Program::new(&format!("{ROOT}/benches/driver/scripts/{name}.py")).named(name)
}

impl Args {
    /// Returns one of Varve's binaries, or the file that `option` names.
    pub(crate) fn binary(&self, name: &str, option: &str) -> Result<Program> {
        let in_dir = |_| self.text("--bin").map(|dir| format!("{dir}/{name}"));
        if let Ok(path) = self.get::<String>(option).or_else(in_dir) {
            return Ok(Program::new(&path));
        }
        let build = Program::new("cargo").with("build --release --manifest-path");
        build
            .args([&format!("{ROOT}/Cargo.toml"), "--bin", name])
            .run()?;
        Ok(Program::new(&format!("{}/release/{name}", target_dir())))
    }

    pub(crate) fn varve(&self) -> Result<Program> {
        Ok(self.binary("varve", "--varve")?.named("Varve"))
    }

    pub(crate) fn bench(&self) -> Result<Program> {
        self.binary("varve-bench", "--bench")
    }

    pub(crate) fn etcd(&self) -> Program {
        let default = std::env::var("VARVE_ETCD_DIR").map_or("etcd".into(), |dir| dir + "/etcd");
        Program::new(self.text("--etcd").unwrap_or(&default)).named("etcd")
    }

    /// Returns `servers`, preceded by etcd if `--etcd` is set.
    pub(crate) fn etcd_and(&self, servers: impl IntoIterator<Item = Program>) -> Vec<Program> {
        let etcd = self.has("--etcd").then(|| self.etcd());
        etcd.into_iter().chain(servers).collect()
    }

    /// Returns the two servers of a paired comparison.
    pub(crate) fn sides(&self) -> Result<[Program; 2]> {
        let parse = |line| Program::new("env").with(line).named(line);
        let a = self.text("--a").map_or_else(|_| self.etcd(), parse);
        Ok([a, self.text("--b").map(parse).or_else(|_| self.varve())?])
    }
}
