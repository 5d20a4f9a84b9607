//! Runs the clients against a small gateway that has at most one defect.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::*;

/// For waits that must succeed.
const LONG: Duration = varve_testkit::TIMEOUT;
/// For waits that must expire.
const SHORT: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Gateway {
    defect: &'static str,
    pairs: BTreeMap<Vec<u8>, Value>,
    /// The first event has revision 1.
    events: Vec<Value>,
    /// Each with the number of events that it has passed.
    watches: Vec<(TcpStream, usize)>,
    short_leases: Vec<Value>,
}

impl Gateway {
    fn record(&mut self, kind: &str, mut pair: Value) -> Value {
        pair["mod_revision"] = (self.events.len() + 1).to_string().into();
        self.events.push(json!({"type": kind, "kv": pair}));
        pair
    }

    fn end_lease(&mut self, id: &Value) {
        let ended = self.pairs.extract_if(.., |_, pair| pair["lease"] == *id);
        for (_, pair) in ended.collect::<Vec<_>>() {
            self.record("DELETE", pair);
        }
    }

    fn respond(&mut self, method: &str, request: Value) -> Option<Value> {
        match method {
            _ if method == self.defect => return None,
            "kv/put" if self.defect == "leased put" && request["lease"] != 0 => return None,
            "kv/put" => {
                let key = BASE64_STANDARD.decode(request["key"].as_str()?).ok()?;
                let pair = self.record("PUT", request.clone());
                self.pairs.insert(key, pair);
            }
            "kv/range" => {
                for id in std::mem::take(&mut self.short_leases) {
                    self.end_lease(&id);
                }
            }
            // An acknowledged TTL of 0 lets the lease end at the next read.
            "lease/grant" if request["TTL"] == 1 && self.defect != "no expiry" => {
                self.short_leases.push(request["ID"].clone());
                return Some(json!({}));
            }
            "lease/revoke" if self.defect != "no revocation" => self.end_lease(&request["ID"]),
            _ => {}
        }
        Some(json!({
            "header": {"revision": self.events.len().to_string()},
            "kvs": self.pairs.values().collect::<Vec<_>>(),
            "members": [{}],
            "TTL": "3",
            "result": {"TTL": "3"},
        }))
    }

    fn serve(&mut self, mut stream: TcpStream) {
        let mut reader = BufReader::new(&stream);
        let lines = reader.by_ref().lines().map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let method = &head[0].split(' ').nth(1).unwrap()["/v3/".len()..];
        let mut values = serde_json::Deserializer::from_reader(reader).into_iter::<Value>();
        let request = values.next().unwrap().unwrap();
        if method != "watch" {
            let response = self.respond(method, request);
            let (status, body) = response.map_or((500, json!("broken")), |body| (200, body));
            write!(stream, "HTTP/1.1 {status} X\r\n\r\n{body}").unwrap();
        } else if self.defect != "watch" {
            let start = request["create_request"]["start_revision"].as_u64();
            self.watches
                .push((stream, usize::try_from(start.unwrap()).unwrap() - 1));
        }
        let end = if self.defect == "stall" {
            1
        } else {
            usize::MAX
        };
        for (stream, passed) in &mut self.watches {
            for event in self.events.iter().take(end).skip(*passed) {
                writeln!(stream, "{}", json!({"result": {"events": [event]}})).unwrap();
                *passed += 1;
            }
        }
    }
}

fn connect(defect: &'static str) -> (Arc<Clients>, Arc<Endpoint>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let api = Api::new(listener.local_addr().unwrap());
    thread::spawn(move || {
        let mut gateway = Gateway {
            defect,
            ..Gateway::default()
        };
        listener
            .incoming()
            .for_each(|stream| gateway.serve(stream.unwrap()));
    });
    let clients = Arc::<Clients>::default();
    let history = clients.model.lock().found("token", &[0]);
    let source = Source {
        name: 'a',
        history,
        restored: false,
    };
    (clients, Endpoint::new(source, api))
}

fn symptoms(clients: &Clients) -> Vec<Symptom> {
    let model = clients.model.lock();
    model.findings.iter().map(|found| found.symptom).collect()
}

#[test]
fn a_correct_server_passes() {
    let (clients, endpoint) = connect("none");
    clients.exercise(&endpoint, LONG).unwrap();
    clients.check_watch(&endpoint, LONG);
    clients.check_expiry(&endpoint, LONG, LONG).unwrap();
    assert_eq!(symptoms(&clients), []);
}

#[test]
fn the_exercise_names_the_request_that_fails() {
    for (defect, expected) in [
        ("kv/put", "a put failed"),
        ("kv/range", "a range failed"),
        ("lease/grant", "a lease grant failed"),
        ("leased put", "a put with a lease failed"),
        ("lease/keepalive", "a keep-alive failed"),
        ("lease/revoke", "a lease revocation failed"),
        ("cluster/member/list", "a member list failed"),
        ("watch", "the server ended a watch"),
    ] {
        let (clients, endpoint) = connect(defect);
        let error = clients.exercise(&endpoint, LONG).unwrap_err();
        assert_eq!(error.to_string(), expected);
    }
}

#[test]
fn an_open_watch_must_reach_the_last_write() {
    let (clients, endpoint) = connect("stall");
    clients.write(&endpoint, LONG).unwrap();
    clients.watch(&endpoint);
    clients.check_watch(&endpoint, LONG);
    assert_eq!(symptoms(&clients), []);
    clients.write(&endpoint, LONG).unwrap();
    clients.check_watch(&endpoint, SHORT);
    assert_eq!(symptoms(&clients), [Symptom::WatchStalled]);
}

#[test]
fn a_lease_must_end_when_it_expires_or_is_revoked() {
    let (clients, endpoint) = connect("no expiry");
    clients.check_expiry(&endpoint, LONG, SHORT).unwrap();
    assert_eq!(symptoms(&clients), [Symptom::LeaseNeverEnded]);

    let (clients, endpoint) = connect("no revocation");
    clients.exercise(&endpoint, LONG).unwrap();
    assert_eq!(symptoms(&clients), [Symptom::LeaseNeverEnded]);
}
