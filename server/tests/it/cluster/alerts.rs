//! Stages each outage of the `outages` benchmark, and waits until Prometheus raises its alert.
//!
//! The rules are the shipped ones, so an alert only becomes pending. `crate::alerts` tests when it fires.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Runtime;
use varve_client::{Config, Method};
use varve_proto::etcdserverpb::compare::{CompareResult, CompareTarget};
use varve_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use varve_proto::etcdserverpb::{Compare, RangeRequest};
use varve_proto::prost::Message as _;
use varve_testkit::Signal;

use super::group::{Group, Seat, varve, wait_for};
use super::operator::wipe;
use super::proxy::{Faults, Proxy};
use super::repair::{VALUE, stop_and_corrupt};
use crate::client::{Client, block_on, everything, op_put, put, txn};
use crate::harness::{CLIENT_PORT, PEER_PORT, require_varve};
use crate::prometheus::Prometheus;

const ALL: [usize; 3] = [0, 1, 2];
/// A tenth of the benchmark's store.
const KEYS: usize = 10_000;
const HANG_SECONDS: f64 = 3600.0;

type Outage = fn(&mut Monitored);

/// These are no outages in Varve: a member keeps up with them, and no request waits.
const HARMLESS: [&str; 2] = [
    "Noisy: writes that compare 100,000 revisions",
    "Noisy: watches from revision 1",
];

/// By their names in the benchmark.
const OUTAGES: [(&str, Outage); 14] = [
    ("One bit flipped in a stored value", Monitored::flip_bit),
    ("Data directory wiped", Monitored::wipe),
    ("Leader killed", |m| m.signal_leader(Signal::KILL)),
    ("Leader frozen", |m| m.signal_leader(Signal::STOP)),
    (
        "Leader's peer port blocked (one-way partition)",
        Monitored::block_leader,
    ),
    ("Leader's fsync takes 400 ms", |m| m.slow_disk(0, 0.4)),
    ("Follower's fsync takes 400 ms", |m| m.slow_disk(1, 0.4)),
    ("Leader's fsync hangs", |m| m.slow_disk(0, HANG_SECONDS)),
    ("Follower's fsync hangs", |m| m.slow_disk(1, HANG_SECONDS)),
    ("Noisy: writes that compare 100,000 values", |m| {
        m.flood(Load::CompareValues);
    }),
    ("Noisy: lists of 5,000 keys", |m| m.flood(Load::List)),
    ("Noisy: sorts of 100,000 keys by value", |m| {
        m.flood(Load::Sort);
    }),
    ("Noisy: transactions of 100 puts", |m| {
        m.flood_stalled_log(Load::Batch);
    }),
    ("Noisy: puts of 100 KB", |m| {
        m.flood_stalled_log(Load::LargePut);
    }),
];

#[derive(Clone, Copy)]
enum Load {
    Trickle,
    LargePut,
    Batch,
    CompareValues,
    List,
    Sort,
}

impl Load {
    /// The method and the encoded request.
    fn request(self) -> (&'static str, Vec<u8>) {
        const PUT: &str = "/etcdserverpb.KV/Put";
        const RANGE: &str = "/etcdserverpb.KV/Range";
        const TXN: &str = "/etcdserverpb.KV/Txn";
        let mut range = RangeRequest {
            limit: 5_000,
            ..everything()
        };
        match self {
            Self::Trickle => (PUT, put("small", "").encode_to_vec()),
            Self::LargePut => (PUT, put("large", &"v".repeat(100_000)).encode_to_vec()),
            Self::Batch => {
                let puts = (0..100).map(|n| op_put(put(&format!("batch{n}"), "v")));
                (TXN, txn(puts).encode_to_vec())
            }
            Self::CompareValues => {
                let mut request = txn([op_put(put("compared", ""))]);
                request.compare.push(Compare {
                    result: CompareResult::Greater.into(),
                    target: CompareTarget::Value.into(),
                    key: "k".into(),
                    range_end: "l".into(),
                    ..Compare::default()
                });
                (TXN, request.encode_to_vec())
            }
            Self::List => (RANGE, range.encode_to_vec()),
            Self::Sort => {
                range.limit = 1;
                range.sort_target = SortTarget::Value.into();
                range.sort_order = SortOrder::Descend.into();
                (RANGE, range.encode_to_vec())
            }
        }
    }

    /// Keeps requests in flight until the result is dropped. They may fail, because the member is overloaded.
    ///
    /// Nothing is encoded or decoded per request. On a busy machine, such a client would be slower than the member.
    fn start(self, seat: &Seat, in_flight: usize) -> Runtime {
        let runtime = Runtime::new().unwrap();
        let client = varve_client::Client::new(&Config::new([seat.client_url()])).unwrap();
        let (path, request) = self.request();
        let request = Bytes::from(request);
        for _ in 0..in_flight {
            let (client, request) = (client.clone(), request.clone());
            runtime.spawn(async move {
                loop {
                    if matches!(self, Self::Trickle) {
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                    drop(client.call(Method::once(path), &request).await);
                    // While the runtime shuts down, a request can fail without yielding, which would block the shutdown.
                    tokio::task::yield_now().await;
                }
            });
        }
        runtime
    }
}

fn repository_file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn set_sync_delay(seat: &Seat, seconds: f64) {
    std::fs::write(seat.data_dir.with_extension("delay"), seconds.to_string()).unwrap();
}

/// An alert's name, and the value of a label that identifies its member or cluster.
struct Alert(&'static str, String);

/// Three members whose disks and peer ports can be disturbed, and the Prometheus that scrapes them.
struct Monitored {
    prometheus: Prometheus,
    links: Vec<Proxy>,
    group: Group,
}

impl Monitored {
    fn start() -> Self {
        require_varve();
        let mut group = Group::new(vec![varve("3.7"); 3]).unwrap();
        group.flags.push("--auto-rejoin".to_owned());
        let mut links = Vec::new();
        for seat in &mut group.seats {
            let relayed = format!("{}:{}", seat.address, PEER_PORT + 1);
            seat.flags = vec![format!("--listen-peer-urls=http://{relayed}")];
            let listener = TcpListener::bind((seat.address, PEER_PORT)).unwrap();
            links.push(Proxy::at(listener, relayed.parse().unwrap()));

            set_sync_delay(seat, 0.0);
            let wrapper = repository_file("benches/driver/scripts/slow_fsync.py");
            let server = std::mem::replace(&mut seat.program.path, wrapper);
            let arguments = [seat.data_dir.with_extension("delay"), server];
            let arguments = arguments.map(|path| path.display().to_string());
            seat.program.flags = [&arguments[..], &seat.program.flags].concat();
        }
        let targets: Vec<_> = group.seats.iter().map(|seat| seat.address).collect();
        let prometheus = Prometheus::start(group.dir.path(), &targets);
        group.start_all();
        group.ctl_at_last(&[0], &["put", "account", VALUE]);
        group.equal_hashes();
        Self {
            prometheus,
            links,
            group,
        }
    }

    fn is_raised(&self, Alert(name, subject): &Alert) -> bool {
        let data = self.prometheus.ask("/api/v1/alerts");
        data["alerts"].as_array().unwrap().iter().any(|alert| {
            let labels = alert["labels"].as_object().unwrap();
            labels["alertname"] == *name && labels.values().any(|value| value == subject)
        })
    }

    /// Discards the samples of earlier outages, and waits until the new ones do not raise `alert`.
    fn when_quiet(&self, alert: Alert) -> Alert {
        wait_for(&format!("{} to resolve", alert.0), || {
            self.prometheus.delete_samples();
            wait_for("two scrapes", || {
                let scraped = "count_over_time(etcd_server_has_leader[1h]) > 1";
                (self.prometheus.series(scraped) == ALL.len()).then_some(())
            });
            (!self.is_raised(&alert)).then_some(())
        });
        alert
    }

    fn quiet_member(&self, name: &'static str, seat: usize) -> Alert {
        let instance = format!("{}:{CLIENT_PORT}", self.group.seats[seat].address);
        self.when_quiet(Alert(name, instance))
    }

    fn expect(&self, alert: &Alert) {
        wait_for(alert.0, || self.is_raised(alert).then_some(()));
    }

    /// Ends every fault of these members, including a sync that hangs.
    fn restart(&mut self, seats: &[usize]) {
        for &seat in seats {
            self.group.seats[seat].kill();
            set_sync_delay(&self.group.seats[seat], 0.0);
            self.group.start(seat, &ALL, "existing");
        }
        for seat in ALL {
            self.group.wait_healthy(seat);
        }
    }

    fn flip_bit(&mut self) {
        let alert = self.quiet_member("VarveMemberRepaired", 0);
        stop_and_corrupt(&mut self.group, 0);
        self.group.restart(0);
        self.expect(&alert);
    }

    fn wipe(&mut self) {
        let alert = self.quiet_member("VarveMemberRepaired", 1);
        wipe(&mut self.group, 1);
        self.group.start(1, &ALL, "new");
        self.expect(&alert);
        self.group.wait_healthy(1);
    }

    fn signal_leader(&mut self, signal: Signal) {
        let leader = self.group.leader();
        let unreachable = Alert("VarvePeerUnreachable", self.member_id(leader));
        let unreachable = self.when_quiet(unreachable);
        let down = self.quiet_member("VarveMemberDown", leader);
        self.group.seats[leader].signal(signal);
        self.expect(&down);
        self.expect(&unreachable);
        self.restart(&[leader]);
    }

    /// Formatted as in metric labels, without leading zeros.
    fn member_id(&self, seat: usize) -> String {
        self.group.id(seat, seat).trim_start_matches('0').to_owned()
    }

    fn block_leader(&mut self) {
        let leader = self.group.leader();
        let alert = self.when_quiet(Alert("VarvePeerUnreachable", self.member_id(leader)));
        self.links[leader].set(Faults::cut());
        self.expect(&alert);
        self.links[leader].heal();
        self.group.wait_healthy(leader);
    }

    /// Delays the syncs of the member at this offset from the leader.
    fn slow_disk(&mut self, offset: usize, seconds: f64) {
        let seat = (self.group.leader() + offset) % ALL.len();
        let alert = self.quiet_member("VarveDiskSlowerThanPeers", seat);
        set_sync_delay(&self.group.seats[seat], seconds);
        let writes = Load::Trickle.start(&self.group.seats[(seat + 1) % ALL.len()], 1);
        self.expect(&alert);
        drop(writes);
        self.restart(&[seat]);
    }

    /// For requests that cost far more to run than to receive, so that they queue on any machine.
    fn flood(&mut self, load: Load) {
        let seat = self.group.leader();
        block_on(async {
            let mut client = Client::connect_to(self.group.seats[seat].client_url()).await;
            let last = crate::client::get(&format!("k{}", KEYS - 1));
            if client.kv.range(last).await.unwrap().into_inner().count == 0 {
                client.fill(KEYS, 100).await;
            }
        });
        let alert = self.quiet_member("VarveOverloaded", seat);
        let requests = load.start(&self.group.seats[seat], 500);
        self.expect(&alert);
        drop(requests);
        self.group.wait_healthy(seat);
    }

    /// For writes that queue only while the log is slower than the connection. An unoptimized member takes longer to
    /// receive them than to apply them, so this freezes the other members.
    fn flood_stalled_log(&mut self, load: Load) {
        let seat = self.group.leader();
        let alert = self.quiet_member("VarveOverloaded", seat);
        let signal_others = |signal| {
            for other in ALL.into_iter().filter(|other| *other != seat) {
                self.group.seats[other].signal(signal);
            }
        };
        signal_others(Signal::STOP);
        // After the loss of the leader, the window admits at most 750 transactions, or 110 puts.
        let in_flight = if matches!(load, Load::Batch) {
            1000
        } else {
            300
        };
        let requests = load.start(&self.group.seats[seat], in_flight);
        self.expect(&alert);
        drop(requests);
        signal_others(Signal::CONT);
        for seat in ALL {
            self.group.wait_healthy(seat);
        }
    }
}

#[test]
fn the_outages_are_those_of_the_benchmark() {
    let source = repository_file("benches/driver/src/bench/outages.rs");
    let source = std::fs::read_to_string(source).unwrap();
    let (_, table) = source.split_once("const FAULTS").unwrap();
    let (table, _) = table.split_once("];").unwrap();
    let strings = table.split('"').skip(1).step_by(2);
    let mut names: Vec<_> = strings.filter(|text| text.contains(' ')).collect();
    let mut staged = [&OUTAGES.map(|(name, _)| name)[..], &HARMLESS[..]].concat();
    names.sort_unstable();
    staged.sort_unstable();
    assert_eq!(names, staged);
}

#[test]
#[ignore = "needs Prometheus (VARVE_PROMETHEUS)"]
fn each_outage_of_the_benchmark_raises_an_alert() {
    let mut monitored = Monitored::start();
    for (name, outage) in OUTAGES {
        eprintln!("{name}");
        outage(&mut monitored);
    }
}

#[test]
#[ignore = "needs Prometheus (VARVE_PROMETHEUS)"]
fn an_outage_of_all_members_raises_an_alert() {
    let mut monitored = Monitored::start();
    let leader = monitored.group.leader();
    let stalled = monitored.quiet_member("VarveWritesStalled", leader);
    for seat in &monitored.group.seats {
        set_sync_delay(seat, HANG_SECONDS);
    }
    let writes = Load::Trickle.start(&monitored.group.seats[leader], 1);
    monitored.expect(&stalled);
    drop(writes);

    let down = monitored.when_quiet(Alert("VarveClusterDown", Prometheus::JOB.to_owned()));
    monitored.group.seats.iter_mut().for_each(Seat::kill);
    monitored.expect(&down);
}
