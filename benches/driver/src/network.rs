//! Delays or blocks peer traffic with a relay in front of each peer port. It needs no root, and models neither packet
//! loss nor TCP's slow start.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak, mpsc};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result};
use varve_testkit::{PEER_PORT, is_healthy, try_wait_for};

use crate::cluster::Cluster;

const RELAYED_PORT: u16 = PEER_PORT + 1;

/// Both tables are indexed by the member that opened a connection, then by the one that accepted it.
#[derive(Default, Clone)]
pub(crate) struct Links {
    pub(crate) round_trip_ms: [[u64; 3]; 3],
    /// A blocked connection silently holds its data, as TCP does during a partition.
    pub(crate) is_blocked: [[bool; 3]; 3],
    /// Must be updated when a member restarts.
    pub(crate) pids: Vec<u32>,
}

/// The links between three members.
pub(crate) struct Network(Arc<Mutex<Links>>);

impl Network {
    /// Starts `cluster` behind relays.
    pub(crate) fn start(cluster: &mut Cluster) -> Result<Self> {
        let network = Self(Arc::default());
        for (to, member) in cluster.members.iter_mut().enumerate() {
            let listener = TcpListener::bind((member.api.0, PEER_PORT))?;
            let target = SocketAddr::from((member.api.0, RELAYED_PORT));
            member.add_flags(format!("--listen-peer-urls=http://{target}"));
            member.spawn()?;
            network.update(|links| links.pids.push(member.pid()));
            let links = Arc::downgrade(&network.0);
            thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let links = links.clone();
                    thread::spawn(move || relay(&stream, target, to, &links));
                }
            });
        }
        cluster.wait_until(|api| is_healthy(api.address()))?;
        Ok(network)
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Links)) {
        change(&mut self.0.lock().expect("a relay panicked"));
    }

    pub(crate) fn partition(&self, a: usize, b: usize) {
        self.update(|links| (links.is_blocked[a][b], links.is_blocked[b][a]) = (true, true));
    }
}

/// Finds the process that opened a connection. All members connect from the same address.
fn dialer(stream: &TcpStream, pids: &[u32]) -> Option<usize> {
    let hex = |address| match address {
        Ok(SocketAddr::V4(a)) => Some(format!("{:08X}:{:04X}", a.ip().to_bits().to_be(), a.port())),
        _ => None,
    };
    let ends = [hex(stream.peer_addr())?, hex(stream.local_addr())?].join(" ");
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let inode = sockets.split_once(&ends)?.1.split_whitespace().nth(6)?;
    let socket = format!("socket:[{inode}]");
    pids.iter().position(|pid| {
        let files = fs::read_dir(format!("/proc/{pid}/fd"))
            .into_iter()
            .flatten();
        let mut targets = files.flat_map(|file| fs::read_link(file?.path()));
        targets.any(|target| target.as_os_str() == &*socket)
    })
}

fn relay(
    outside: &TcpStream,
    target: SocketAddr,
    to: usize,
    links: &Weak<Mutex<Links>>,
) -> Result<()> {
    let links = || Some(links.upgrade()?.lock().ok()?.clone());
    let find = || dialer(outside, &links()?.pids);
    let from = try_wait_for(Duration::from_millis(20), find).context("the dialer is gone")?;
    let wait = |sent: Instant| {
        let round_trip = Duration::from_millis(links().unwrap_or_default().round_trip_ms[from][to]);
        thread::sleep((round_trip / 2).saturating_sub(sent.elapsed()));
        while links().is_some_and(|links| links.is_blocked[from][to]) {
            thread::sleep(Duration::from_millis(20));
        }
    };
    wait(Instant::now());
    let inside = &TcpStream::connect(target)?;
    thread::scope(|scope| {
        for (mut source, mut sink) in [(outside, inside), (inside, outside)] {
            let (sender, in_flight) = mpsc::channel();
            scope.spawn(move || {
                let mut buffer = vec![0; 1 << 18];
                while let Ok(length @ 1..) = source.read(&mut buffer) {
                    sender.send((Instant::now(), buffer[..length].to_vec()))?;
                }
                // The end of the stream is delayed too.
                sender.send((Instant::now(), Vec::new()))
            });
            scope.spawn(move || -> io::Result<()> {
                sink.set_nodelay(true)?;
                for (sent, data) in in_flight {
                    wait(sent);
                    sink.write_all(&data)?;
                }
                sink.shutdown(Shutdown::Write)
            });
        }
    });
    Ok(())
}
