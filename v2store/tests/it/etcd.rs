//! A genuine etcd 3.4 with its v2 API, and just enough HTTP to ask it.
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, TIMEOUT, loopback_address, member_args,
    wait_for,
};

use crate::script::Server;

pub(crate) struct Etcd {
    _process: Process,
    scratch: tempfile::TempDir,
    address: SocketAddr,
    pub(crate) client_url: String,
    pub(crate) peer_url: String,
    connection: BufReader<TcpStream>,
    waiting: BTreeMap<String, BufReader<TcpStream>>,
    _permit: ClusterPermit,
}

impl Etcd {
    /// Starts a cluster of one that takes a snapshot after so many entries, and waits until it has published
    /// itself.
    pub(crate) fn start(snapshot_count: u32) -> Self {
        let program = varve_testkit::required_path("VARVE_ETCD34");
        let scratch = tempfile::tempdir().unwrap();
        let permit = ClusterPermit::acquire();
        let ip = loopback_address();
        let address = SocketAddr::from((ip, CLIENT_PORT));
        let (client_url, peer_url) = (
            format!("http://{address}"),
            format!("http://{ip}:{PEER_PORT}"),
        );
        let mut command = Command::new(program);
        command
            .args(member_args(
                "default",
                &scratch.path().join("data"),
                &client_url,
                &peer_url,
            ))
            .args(["--initial-cluster", &format!("default={peer_url}")])
            .args([
                "--enable-v2",
                "--snapshot-count",
                &snapshot_count.to_string(),
            ]);
        let process = Process::spawn(&mut command, scratch.path().join("log")).unwrap();
        let connection = reader(wait_for("etcd to listen", || {
            TcpStream::connect(address).ok()
        }));
        let mut etcd = Self {
            _process: process,
            scratch,
            address,
            client_url,
            peer_url,
            connection,
            waiting: BTreeMap::new(),
            _permit: permit,
        };
        // Its own three writes: what it is in the cluster, its name, and the cluster's version.
        wait_for("etcd to publish itself", || {
            etcd.request("GET", "/", "")
                .starts_with("200 3 ")
                .then_some(())
        });
        etcd
    }

    /// The member's id.
    pub(crate) fn member(&mut self) -> String {
        let answer = self.ask("GET", "/v2/members", "");
        let (_, rest) = answer.split_once(r#""id":""#).unwrap();
        rest.split_once('"').unwrap().0.to_owned()
    }

    /// The first snapshot, once it is there whole.
    pub(crate) fn snapshot(&self) -> Vec<u8> {
        let dir = self.scratch.path().join("data/member/snap");
        wait_for("a snapshot", || {
            let files = std::fs::read_dir(&dir)
                .unwrap()
                .map(|entry| entry.unwrap().path());
            let mut snaps: Vec<_> = files
                .filter(|f| f.extension().is_some_and(|e| e == "snap"))
                .collect();
            snaps.sort();
            snaps.first().and_then(|snap| {
                let file = std::fs::read(snap).unwrap();
                Some(bytes_field(1, bytes_field(2, &file)?)?.to_vec())
            })
        })
    }

    fn ask(&mut self, method: &str, target: &str, body: &str) -> String {
        send(&mut self.connection, method, target, body);
        let (head, length) = receive_head(&mut self.connection);
        let mut body = vec![0; length.unwrap()];
        self.connection.read_exact(&mut body).unwrap();
        head + &String::from_utf8(body).unwrap()
    }
}

impl Server for Etcd {
    fn request(&mut self, method: &str, target: &str, body: &str) -> String {
        self.ask(method, &format!("/v2/keys{target}"), body)
    }

    fn wait(&mut self, name: &str, target: &str) -> String {
        let mut connection = reader(TcpStream::connect(self.address).unwrap());
        send(&mut connection, "GET", &format!("/v2/keys{target}"), "");
        let (head, length) = receive_head(&mut connection);
        let mut body = vec![0; length.unwrap_or_default()];
        connection.read_exact(&mut body).unwrap();
        self.waiting.insert(name.to_owned(), connection);
        head + &String::from_utf8(body).unwrap()
    }

    fn next(&mut self, name: &str) -> String {
        let connection = self.waiting.get_mut(name).unwrap();
        // Each event is a chunk of its own.
        let length = usize::from_str_radix(&line(connection), 16).unwrap();
        let mut chunk = vec![0; length + 2];
        connection.read_exact(&mut chunk).unwrap();
        String::from_utf8(chunk).unwrap()
    }

    fn stats(&mut self) -> String {
        let answer = self.ask("GET", "/v2/stats/store", "");
        answer
            .split_once('{')
            .map(|(_, rest)| format!("{{{rest}"))
            .unwrap()
    }
}

fn reader(connection: TcpStream) -> BufReader<TcpStream> {
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    connection.set_nodelay(true).unwrap();
    BufReader::new(connection)
}

fn send(connection: &mut BufReader<TcpStream>, method: &str, target: &str, body: &str) {
    let request = format!(
        "{method} {target} HTTP/1.1\r\nHost: etcd\r\nContent-Length: {}\r\n\
         Content-Type: application/x-www-form-urlencoded\r\n\r\n{body}",
        body.len()
    );
    connection.get_mut().write_all(request.as_bytes()).unwrap();
}

/// Status and store index, and the length of the body unless it comes in chunks.
fn receive_head(connection: &mut BufReader<TcpStream>) -> (String, Option<usize>) {
    let status = line(connection);
    let status = status.split(' ').nth(1).unwrap();
    let (mut index, mut length) = (String::new(), None);
    loop {
        let header = line(connection);
        let Some((name, value)) = header.split_once(": ") else {
            return (format!("{status} {index} "), length);
        };
        match name {
            "X-Etcd-Index" => value.clone_into(&mut index),
            "Content-Length" => length = Some(value.parse().unwrap()),
            _ => {}
        }
    }
}

fn line(connection: &mut BufReader<TcpStream>) -> String {
    let mut line = String::new();
    connection.read_line(&mut line).unwrap();
    line.trim_end().to_owned()
}

/// The first field of this number in a protobuf message, if it is one of bytes and whole.
fn bytes_field(number: u8, mut message: &[u8]) -> Option<&[u8]> {
    loop {
        let (tag, rest) = message.split_first()?;
        let len = rest.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        let (digits, rest) = rest.split_at_checked(len)?;
        let value = digits
            .iter()
            .rev()
            .fold(0, |value, digit| value << 7 | usize::from(digit & 0x7f));
        let wire_type = tag & 7;
        if wire_type == 0 {
            message = rest;
            continue;
        }
        let (bytes, rest) = rest.split_at_checked(value)?;
        if tag >> 3 == number {
            return Some(bytes);
        }
        message = rest;
    }
}
