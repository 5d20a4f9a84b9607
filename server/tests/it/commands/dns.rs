//! A name server for one domain, and servers that ask it.
//!
//! Programs ask the servers of `/etc/resolv.conf`, on port 53: the tests give theirs a file of its own, which only root can.
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use crate::harness::own_address;

pub(super) const DOMAIN: &str = "varve.test";
/// Queries in this domain get the response code REFUSED.
pub(super) const REFUSED_DOMAIN: &str = "refused.test";
const A: u16 = 1;
const SRV: u16 = 33;

/// The name of a host. The second one is in Punycode, which must reach the resolver unchanged.
pub(super) fn host(at: usize) -> String {
    match at {
        1 => format!("xn--bcher-kva.{DOMAIN}"),
        _ => format!("m{at}.{DOMAIN}"),
    }
}

/// Serves the [hosts](host) of the domain, and SRV records for them, until the tests end.
pub(super) struct NameServer {
    resolv_conf: PathBuf,
    hosts: Arc<Mutex<Vec<Ipv4Addr>>>,
}

impl NameServer {
    /// `services` are names such as `_etcd-server._tcp` with their port. An error says why that cannot be.
    pub(super) fn start(
        dir: &Path,
        hosts: Vec<Ipv4Addr>,
        services: &[(&str, u16)],
    ) -> Result<Self, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("only root can replace /etc/resolv.conf for a process".to_owned());
        }
        let unshared = Command::new("unshare").args(["--mount", "true"]).status();
        if !unshared.is_ok_and(|status| status.success()) {
            return Err("there is no unshare, or it is not allowed".to_owned());
        }
        let address = own_address();
        let socket = UdpSocket::bind((address, 53)).map_err(|error| error.to_string())?;
        let services: Vec<(String, u16)> = services
            .iter()
            .map(|(name, port)| (format!("{name}.{DOMAIN}"), *port))
            .collect();
        let hosts = Arc::new(Mutex::new(hosts));
        let served = Arc::clone(&hosts);
        std::thread::spawn(move || {
            let mut question = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut question) {
                let answer = answer(&question[..length], &served.lock().unwrap(), &services);
                drop(socket.send_to(&answer, from));
            }
        });
        let resolv_conf = dir.join("resolv.conf");
        std::fs::write(&resolv_conf, format!("nameserver {address}\n")).unwrap();
        Ok(Self { resolv_conf, hosts })
    }

    /// Publishes the next host.
    pub(super) fn add_host(&self, address: Ipv4Addr) {
        self.hosts.lock().unwrap().push(address);
    }

    /// Appends a line to `resolv.conf`.
    pub(super) fn configure(&self, line: &str) {
        let text = std::fs::read_to_string(&self.resolv_conf).unwrap();
        std::fs::write(&self.resolv_conf, format!("{text}{line}\n")).unwrap();
    }

    /// Lists a name server that never responds before this one. Each lookup then takes `seconds`, for as long as
    /// the returned socket is open.
    pub(super) fn add_silent_server(&self, seconds: u32) -> UdpSocket {
        let address = own_address();
        let rest = std::fs::read_to_string(&self.resolv_conf).unwrap();
        let text = format!("options timeout:{seconds}\nnameserver {address}\n{rest}");
        std::fs::write(&self.resolv_conf, text).unwrap();
        UdpSocket::bind((address, 53)).unwrap()
    }

    /// A command that runs `program` with this name server.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("unshare");
        let script = "mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"";
        command
            .args(["--mount", "sh", "-c", script])
            .arg(&self.resolv_conf)
            .arg(program);
        command
    }
}

/// A name in the form of DNS: each label behind its length.
fn encode(name: &str) -> Vec<u8> {
    let mut encoded = Vec::new();
    for label in name.split('.') {
        encoded.push(u8::try_from(label.len()).unwrap());
        encoded.extend(label.as_bytes());
    }
    encoded.push(0);
    encoded
}

fn answer(question: &[u8], hosts: &[Ipv4Addr], services: &[(String, u16)]) -> Vec<u8> {
    // Behind the head of 12 bytes: the name, its type and class.
    let end = 12 + question[12..].iter().position(|byte| *byte == 0).unwrap() + 1;
    let asked = &question[12..end];
    let kind = u16::from_be_bytes([question[end], question[end + 1]]);
    let is = |name: &str| asked.eq_ignore_ascii_case(&encode(name));
    let mut records: Vec<Vec<u8>> = Vec::new();
    let mut exists = false;
    for (at, address) in hosts.iter().enumerate() {
        if is(&host(at)) {
            exists = true;
            if kind == A {
                records.push(address.octets().to_vec());
            }
        }
    }
    for (_, port) in services.iter().filter(|(name, _)| is(name)) {
        exists = true;
        if kind == SRV {
            records.extend((0..hosts.len()).map(|at| {
                let [high, low] = port.to_be_bytes();
                // Priority and weight are zero.
                [&[0, 0, 0, 0, high, low], &encode(&host(at))[..]].concat()
            }));
        }
    }
    let code = if asked.ends_with(&encode(REFUSED_DOMAIN)) {
        5
    } else if exists {
        0
    } else {
        3
    };
    let mut answer = question[..2].to_vec();
    answer.extend([0x81, 0x80 | code, 0, 1, 0]);
    answer.push(u8::try_from(records.len()).unwrap());
    answer.extend([0; 4]);
    answer.extend(&question[12..end + 4]);
    for record in records {
        // The name asked for, by its place.
        answer.extend([0xc0, 12]);
        answer.extend(kind.to_be_bytes());
        answer.extend([0, 1, 0, 0, 0, 60]);
        answer.extend(u16::try_from(record.len()).unwrap().to_be_bytes());
        answer.extend(record);
    }
    answer
}
