//! What a client notices when a member fails or another client floods the cluster.

use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use varve_testkit::{Signal, TIMEOUT, try_wait_for};

use self::Fault::{BlockedPort, FlippedBit, Noisy, Signaled, SlowFollower, SlowLeader, Wiped};
use super::random_bytes;
use crate::api::{Api, KeyValues};
use crate::args::Args;
use crate::cluster::Cluster;
use crate::network::Network;
use crate::programs::go_client;
use crate::stats::{Table, max, number};
use crate::steady;

pub(super) const HELP: &str = "Measures what a client notices when one of three members fails or another client is noisy

etcd's Go client sends 1,000 puts and linearizable reads over 10 s to all members, with a 5 s timeout.
A request is bad if it fails or takes over 100 ms. Without --etcd, only Varve is measured.

  --only TEXT...  Run only the faults whose names contain one of these
  --rejoin-mib N  The size of the data that is wiped [default: 16]";

pub(super) const NETWORK_HELP: &str =
    "Runs a noisy and a modest client with a delay between the members

  --kind KIND          put, batch, compare or compare-values [default: put]
  --round-trips MS...  Round-trip times [default: 2,20,80]";

/// A fault of the first member. Disk delays are in milliseconds.
#[derive(Clone, Copy)]
enum Fault {
    Signaled(Signal),
    BlockedPort,
    SlowLeader(u64),
    SlowFollower(u64),
    FlippedBit,
    Wiped,
    Noisy(&'static str),
}

const FAULT_AFTER: Duration = Duration::from_secs(3);
const FAULTS: &[(&str, Fault)] = &[
    ("Leader killed", Signaled(Signal::KILL)),
    ("Leader frozen", Signaled(Signal::STOP)),
    (
        "Leader's peer port blocked (one-way partition)",
        BlockedPort,
    ),
    ("Leader's fsync takes 400 ms", SlowLeader(400)),
    ("Follower's fsync takes 400 ms", SlowFollower(400)),
    ("Leader's fsync hangs", SlowLeader(3_600_000)),
    ("Follower's fsync hangs", SlowFollower(3_600_000)),
    ("One bit flipped in a stored value", FlippedBit),
    ("Data directory wiped", Wiped),
    ("Noisy: puts of 100 KB", Noisy("put")),
    (
        "Noisy: writes that compare 100,000 revisions",
        Noisy("compare"),
    ),
    (
        "Noisy: writes that compare 100,000 values",
        Noisy("compare-values"),
    ),
    ("Noisy: transactions of 100 puts", Noisy("batch")),
    ("Noisy: lists of 5,000 keys", Noisy("list")),
    ("Noisy: sorts of 100,000 keys by value", Noisy("sort")),
    ("Noisy: watches from revision 1", Noisy("watch")),
];

fn inject(args: &Args, mut cluster: Cluster, fault: Fault) -> Result<String> {
    if let SlowLeader(_) | SlowFollower(_) = fault {
        cluster.members[0].set_sync_delay(Duration::ZERO)?;
    }
    let network = match fault {
        BlockedPort => Some(Network::start(&mut cluster)?),
        _ => cluster.start().map(|()| None)?,
    };
    match fault {
        FlippedBit => return flip_bit(cluster),
        Wiped => return wipe(cluster, args.get("--rejoin-mib")?),
        Noisy(kind) => return flood(&cluster, kind, || Ok(())),
        SlowFollower(_) => cluster.move_leader(1)?,
        _ => cluster.move_leader(0)?,
    }
    let (apis, victim) = (cluster.apis(), &mut cluster.members[0]);
    let outcome = steady::run(&go_client("steady")?, &apis, || {
        if let SlowLeader(millis) | SlowFollower(millis) = fault {
            return victim.set_sync_delay(Duration::from_millis(millis));
        }
        thread::sleep(FAULT_AFTER);
        if let Signaled(signal) = fault {
            victim.process().signal(signal)?;
        } else if let Some(network) = &network {
            network.update(|links| links.is_blocked = [[true, false, false]; 3]);
        }
        Ok(())
    })?;
    outcome.verify(&apis[1..])?;
    let (failed, victim) = (outcome.failed(), apis[0].address().to_string());
    let bad = outcome.count(|r| r["failed"] == true || number(&r["ms"]) > 100.0);
    let elsewhere = outcome.count(|r| r["failed"] == true && r["member"] != victim);
    Ok(match failed {
        0 => format!("{bad} bad, 0 failed"),
        _ => format!("{bad} bad, {failed} failed ({elsewhere} at healthy members)"),
    })
}

fn flip_bit(mut cluster: Cluster) -> Result<String> {
    let (victim, value) = (&mut cluster.members[0], b"balance=1000");
    let written = KeyValues::from([("account".into(), value.into())]);
    victim.api.put(&written)?;
    victim.process().stop(TIMEOUT)?;
    let path = format!("{}/member/snap/db", victim.data);
    let mut bytes = fs::read(&path)?;
    for at in 0..bytes.len() {
        bytes[at] ^= u8::from(bytes[at..].starts_with(value));
    }
    ensure!(bytes != fs::read(&path)?, "the value is not in {path}");
    fs::write(path, bytes)?;
    victim.spawn()?;
    Ok(
        match try_wait_for(TIMEOUT, || victim.api.read("account").ok()) {
            Some(read) if read == written => "Repaired".into(),
            Some(_) => "Served".into(),
            None => "Needs an operator".into(),
        },
    )
}

fn wipe(mut cluster: Cluster, mib: u32) -> Result<String> {
    for _ in 0..mib {
        let pairs = (0..64).map(|_| (random_bytes(8), random_bytes(16 << 10)));
        cluster.apis()[1].put(&pairs.collect())?;
    }
    cluster.members[0].process().kill()?;
    fs::remove_dir_all(&cluster.members[0].data)?;
    let start = Instant::now();
    cluster.members[0].spawn()?;
    let rejoined = try_wait_for(3 * TIMEOUT, || match cluster.check_voters() {
        Ok(()) => Some(true),
        Err(_) => (!cluster.members[0].is_running()).then_some(false),
    });
    Ok(match rejoined {
        Some(true) => format!("A voter after {:.1} s", start.elapsed().as_secs_f64()),
        _ => "Needs an operator".into(),
    })
}

/// The noisy client fills the store, and floods it once the modest client is ready.
fn flood(cluster: &Cluster, kind: &str, when_filled: impl Fn() -> Result<()>) -> Result<String> {
    let apis = cluster.apis();
    let endpoints = apis.iter().map(|api| api.address().to_string());
    let mut noisy = go_client("noisy")?.with(kind).args(endpoints).piped()?;
    noisy.line()?;
    when_filled()?;
    let term = apis[0].term()?;
    let modest = steady::run(&go_client("steady")?, &apis, || noisy.send(""))?;
    noisy.child.stdin = None;
    let rate = number(&noisy.json()?["per_second"]);
    let terms: Vec<f64> = apis.into_iter().flat_map(Api::term).collect();
    let notes = [
        modest.is_lease_lost.then_some(", lease lost"),
        (terms.len() < 3).then_some(", a member stopped responding"),
        (max(terms) > term).then_some(", new election"),
    ];
    let (failed, notes) = (
        modest.failed(),
        notes.map(Option::unwrap_or_default).concat(),
    );
    let [p50, p99] = [500, 990].map(|rank| modest.latency_ms(rank));
    Ok(format!(
        "p50 {p50:.0} ms, p99 {p99:.0} ms, {failed} failed{notes} (noisy: {rate:.0}/s)"
    ))
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (faults, mut table) = (args.select(FAULTS)?, Table::default());
    let servers = args.etcd_and([args.varve()?.with("--auto-rejoin")]);
    for (name, fault) in faults {
        table.each(name, &servers, |server| {
            inject(args, Cluster::new(args, server, 3)?, *fault)
        })?;
    }
    Ok(())
}

pub(super) fn slow_network(args: &Args) -> Result<()> {
    let (varve, mut table) = (args.varve()?, Table::default());
    let unfair = varve.with("--fair-admission=false");
    let servers = args.etcd_and([unfair.named("Varve without admission"), varve]);
    for millis in args.list("--round-trips")? {
        table.each(&format!("{millis} ms"), &servers, |server| {
            let mut cluster = Cluster::new(args, server, 3)?;
            let network = Network::start(&mut cluster)?;
            cluster.move_leader(0)?;
            // The store is filled one request at a time, which would take minutes with the delay.
            flood(&cluster, args.text("--kind")?, || {
                network.update(|links| links.round_trip_ms = [[millis; 3]; 3]);
                cluster.move_leader(1)
            })
        })?;
    }
    Ok(())
}
