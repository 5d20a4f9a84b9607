//! The cost of the TCP gateway.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use anyhow::{Context as _, Result};
use varve_testkit::{CLIENT_PORT, Process, TIMEOUT, try_loopback_address};

use crate::args::Args;
use crate::cluster::WorkDir;
use crate::stats::{Table, paired};
use crate::usage::measure;

pub(super) const HELP: &str =
    "Compares the bytes that the TCP gateways forward per second of CPU time

  --rounds N  Rounds of A B B A per workload [default: 3]";

const ROUND_TRIPS: u32 = 10_000;

pub(super) fn run(args: &Args) -> Result<()> {
    let (sides, dir) = (args.sides()?, WorkDir::new(args)?);
    let mut table = Table::comparing(args, [&sides[0].name, &sides[1].name])?;
    for (connections, bytes) in [(1, 65_536), (8, 200_u32)] {
        let pairs = paired(args.get("--rounds")?, |side| {
            let host = try_loopback_address()?;
            let (front, back) = (
                format!("{host}:{CLIENT_PORT}"),
                TcpListener::bind((host, 0))?,
            );
            let flags = format!("--listen-addr={front} --endpoints={}", back.local_addr()?);
            let mut command = sides[side].with("gateway start").with(flags).command();
            let mut gateway = Process::spawn(&mut command, dir.join("log"))?;
            let ready = gateway.wait_until(TIMEOUT, |_| TcpStream::connect(&front).is_ok());
            ready.with_context(|| gateway.log_tail())?;
            back.accept()?;
            let open = |_| Ok([TcpStream::connect(&front)?, back.accept()?.0]);
            let ends = (0..connections).map(open).collect::<Result<Vec<_>>>()?;
            ends.iter()
                .flatten()
                .try_for_each(|e| e.set_nodelay(true))?;
            let mut data = vec![0; usize::try_from(bytes)?];
            let ((), used) = measure(&[gateway.id()], || {
                for (from, to) in (0..ROUND_TRIPS).flat_map(|_| [(0, 1), (1, 0)]) {
                    ends.iter().try_for_each(|e| (&e[from]).write_all(&data))?;
                    ends.iter()
                        .try_for_each(|e| (&e[to]).read_exact(&mut data))?;
                }
                Ok(())
            })?;
            let megabytes = f64::from(2 * ROUND_TRIPS * connections * bytes) / 1e6;
            Ok(vec![("MB per CPU second", megabytes / used.cpu)])
        })?;
        table.compare(&format!("{connections} x {bytes} B in flight"), &pairs)?;
    }
    Ok(())
}
