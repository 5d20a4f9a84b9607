//! The cost of the v2 API.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use anyhow::{Result, ensure};

use crate::args::Args;
use crate::cluster::Cluster;
use crate::stats::{Run, Table, paired};
use crate::usage::{measure, memory_mib};

pub(super) const HELP: &str = "Compares the v2 API with that of etcd 3.4, on 100 connections

  --rounds N  Rounds of A B B A per workload [default: 3]";

const CONNECTIONS: u32 = 100;
const REQUESTS: u32 = 20_000;
const LONG_POLLS: u32 = 10_000;

fn connect(cluster: &Cluster) -> Result<TcpStream> {
    let stream = TcpStream::connect(cluster.apis()[0].address())?;
    stream.set_read_timeout(Some(varve_testkit::TIMEOUT))?;
    Ok(stream)
}

fn send(mut stream: &TcpStream, method: &str, key: &str, form: &str) -> Result<()> {
    let request = format!(
        "{method} /v2/keys/{key} HTTP/1.1\r\nHost: h\r\nContent-Length: {}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\n\r\n{form}",
        form.len()
    );
    Ok(stream.write_all(request.as_bytes())?)
}

/// Reads a successful response up to `end`.
fn receive(mut stream: &TcpStream, end: &str) -> Result<()> {
    let (mut text, mut buffer) = (String::new(), [0; 4096]);
    while !text.ends_with(end) {
        let length = stream.read(&mut buffer)?;
        text += str::from_utf8(&buffer[..length])?;
        let is_ok = length > 0 && text.starts_with("HTTP/1.1 20");
        ensure!(is_ok, "unexpected response: {text}");
    }
    Ok(())
}

fn load(cluster: &Cluster, method: &str, query: &str, form: &str) -> Result<Run> {
    let streams = (0..CONNECTIONS).map(|_| connect(cluster));
    let streams = streams.collect::<Result<Vec<_>>>()?;
    let ((), used) = measure(&cluster.pids(), || {
        (0..REQUESTS / CONNECTIONS).try_for_each(|round| {
            for (n, stream) in streams.iter().enumerate() {
                send(stream, method, &format!("bench/{n}-{round}{query}"), form)?;
            }
            streams.iter().try_for_each(|stream| receive(stream, "}\n"))
        })
    })?;
    let micros = used.cpu * 1e6 / f64::from(REQUESTS);
    Ok(vec![("CPU per request (us)", micros)])
}

fn long_polls(cluster: &Cluster) -> Result<Run> {
    let resident = || memory_mib(cluster.pids()[0], "VmRSS");
    let (before, mut streams) = (resident()?, Vec::new());
    for _ in 0..LONG_POLLS {
        let stream = connect(cluster)?;
        send(&stream, "GET", "waited?wait=true", "")?;
        receive(&stream, "\r\n\r\n")?;
        streams.push(stream);
    }
    let kib = (resident()? - before) * 1024.0 / f64::from(LONG_POLLS);
    Ok(vec![("Memory per client (KiB)", kib)])
}

pub(super) fn run(args: &Args) -> Result<()> {
    let [a, b] = args.sides()?.map(|server| server.with("--enable-v2"));
    let start = |server| Cluster::running(args, server, 1);
    let (clusters, value) = ([start(&a)?, start(&b)?], format!("value={:x<256}", ""));
    let mut table = Table::comparing(args, [&a.name, &b.name])?;
    for (method, query, form) in [
        ("PUT", "", &*value),
        ("GET", "", ""),
        ("GET", "?quorum=true", ""),
    ] {
        let run = |side: usize| load(&clusters[side], method, query, form);
        let pairs = paired(args.get("--rounds")?, run)?;
        table.compare(&format!("{method}{query}"), &pairs)?;
    }
    // A used member would serve them from memory that its allocator has retained.
    let pair = [long_polls(&start(&a)?)?, long_polls(&start(&b)?)?];
    table.compare("10,000 long polls", &[pair])
}
