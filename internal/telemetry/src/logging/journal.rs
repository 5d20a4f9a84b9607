//! The journal of systemd, by its own protocol: one datagram per entry, made of named fields.
//!
//! The protocol is <https://systemd.io/JOURNAL_NATIVE_PROTOCOL/>. Each line becomes one entry whose message is the whole
//! line, as etcd has it, so that tools that read etcd's log go on reading it there.
//!
//! # Failure model
//! An entry that the journal does not take (it restarts, or the line is longer than a datagram) goes to standard error,
//! which systemd forwards.

use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

/// Where the journal listens.
pub(super) const SOCKET: &str = "/run/systemd/journal/socket";

/// Sends lines to the journal.
#[derive(Debug)]
pub(super) struct Journal {
    socket: UnixDatagram,
    path: PathBuf,
    /// Name of this program.
    identifier: String,
}

impl Journal {
    /// Finds out whether there is a journal behind `path`.
    pub(super) fn connect(path: &Path) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.connect(path).map_err(|e| {
            let text = format!(
                "failed to connect to the systemd journal at {}: {e}",
                path.display()
            );
            io::Error::new(e.kind(), text)
        })?;
        let program = std::env::args_os().next().map(PathBuf::from);
        let name = program.as_deref().and_then(Path::file_name);
        Ok(Self {
            // Unconnected, so that a journal that restarts is found again.
            socket: UnixDatagram::unbound()?,
            path: path.to_path_buf(),
            identifier: name.map_or_else(
                || "varve".to_owned(),
                |name| name.to_string_lossy().into_owned(),
            ),
        })
    }

    fn entry(&self, line: &[u8]) -> Vec<u8> {
        let (level, caller) = origin(line);
        let mut entry = Vec::with_capacity(line.len() + 128);
        field(&mut entry, "MESSAGE", line);
        field(&mut entry, "PRIORITY", priority(level).as_bytes());
        field(&mut entry, "SYSLOG_IDENTIFIER", self.identifier.as_bytes());
        if let Some((package, _)) = caller.rsplit_once('/') {
            field(&mut entry, "PACKAGE", package.as_bytes());
        }
        entry
    }
}

impl Write for Journal {
    /// Takes whole lines.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        for line in lines.split(|byte| *byte == b'\n').filter(|l| !l.is_empty()) {
            if self.socket.send_to(&self.entry(line), &self.path).is_err() {
                io::stderr().write_all(&[line, b"\n"].concat())?;
            }
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A field. No value here holds a line feed, which the protocol writes in another form.
fn field(entry: &mut Vec<u8>, name: &str, value: &[u8]) {
    entry.extend_from_slice(name.as_bytes());
    entry.push(b'=');
    entry.extend_from_slice(value);
    entry.push(b'\n');
}

/// Level and caller of a line in either format.
fn origin(line: &[u8]) -> (&str, &str) {
    let line = std::str::from_utf8(line).unwrap_or_default();
    let Some(object) = line.strip_prefix("{\"level\":\"") else {
        let mut columns = line.split('\t').skip(1);
        let (level, caller) = (columns.next(), columns.next());
        return (level.unwrap_or_default(), caller.unwrap_or_default());
    };
    let level = object.split('"').next().unwrap_or_default();
    let caller = object
        .split_once("\"caller\":\"")
        .and_then(|(_, rest)| rest.split('"').next());
    (level, caller.unwrap_or_default())
}

/// Syslog's number for a level.
fn priority(level: &str) -> &'static str {
    match level {
        "fatal" => "2",
        "error" => "3",
        "warn" => "4",
        "debug" => "7",
        _ => "6",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_becomes_an_entry() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let socket = UnixDatagram::bind(&path).unwrap();
        let mut journal = Journal::connect(&path).unwrap();
        journal.identifier = "varve".to_owned();
        let json = r#"{"level":"warn","ts":"x","caller":"server/core.rs:5","msg":"m"}"#;
        let console = "x\tfatal\tserver/core.rs:5\tm";
        journal
            .write_all(format!("{json}\n{console}\n").as_bytes())
            .unwrap();
        for (line, priority) in [(json, 4), (console, 2)] {
            let mut entry = [0; 512];
            let n = socket.recv(&mut entry).unwrap();
            assert_eq!(
                std::str::from_utf8(&entry[..n]).unwrap(),
                format!(
                    "MESSAGE={line}\nPRIORITY={priority}\nSYSLOG_IDENTIFIER=varve\nPACKAGE=server\n"
                )
            );
        }
        // A journal that is gone keeps nobody from logging.
        drop(socket);
        journal.write_all(b"{\"level\":\"info\"}\n").unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(Journal::connect(&path).is_err());
    }
}
