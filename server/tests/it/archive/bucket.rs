//! A small S3 server on loopback: PUT, GET, LIST, DELETE and uploads in parts, for one bucket. Google's store speaks the
//! same dialect.
//!
//! Who may write is not checked. It can be told to refuse, to lose its answers, and to wait with them.
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};

use percent_encoding::percent_decode_str;

/// How it treats those who write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mood {
    #[default]
    Well,
    /// Answers 503 and does nothing.
    Full,
    /// Does what it is asked, and ends the connection.
    Forgetful,
    /// Does nothing until it is well again.
    Stuck,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    /// By upload and number.
    parts: BTreeMap<(String, usize), Vec<u8>>,
    mood: Mood,
    /// Requests that met a mood other than well.
    suffered: usize,
    uploads: usize,
    interceptor: Option<Interceptor>,
}

/// An interceptor returns this instead of a status to get a response whose body never arrives.
pub(super) const STALL: u16 = 0;

type Interceptor = Box<dyn FnMut(&Request) -> Option<u16> + Send>;

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

pub(super) struct Bucket {
    pub(super) address: SocketAddr,
    shared: Arc<Shared>,
}

pub(super) struct Request {
    pub(super) method: String,
    pub(super) key: String,
    pub(super) has_checksum: bool,
    pub(super) query: BTreeMap<String, String>,
    range: Option<(usize, usize)>,
    body: Vec<u8>,
}

impl Bucket {
    /// Serves until the test's process ends.
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind((crate::harness::own_address(), 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared::default());
        let theirs = Arc::clone(&shared);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let shared = Arc::clone(&theirs);
                std::thread::spawn(move || serve(&stream.unwrap(), &shared));
            }
        });
        Self { address, shared }
    }

    /// What a member finds it by.
    pub(super) fn environment(&self) -> [String; 6] {
        [
            format!("AWS_ENDPOINT_URL=http://{}", self.address),
            "AWS_ALLOW_HTTP=true".to_owned(),
            "NO_PROXY=127.0.0.0/8".to_owned(),
            "AWS_ACCESS_KEY_ID=test".to_owned(),
            "AWS_SECRET_ACCESS_KEY=test".to_owned(),
            "AWS_REGION=here".to_owned(),
        ]
    }

    /// What a member finds it by when it takes it for Google's. The access is described in a file in `dir`.
    pub(super) fn as_googles(&self, dir: &Path) -> [String; 3] {
        let account = dir.join("account.json");
        let base = format!(
            r#""gcs_base_url": "http://{}", "disable_oauth": true"#,
            self.address
        );
        let nobody = r#""client_email": "", "private_key": "", "private_key_id": """#;
        std::fs::write(&account, format!("{{{base}, {nobody}}}")).unwrap();
        [
            format!("GOOGLE_SERVICE_ACCOUNT={}", account.display()),
            "GOOGLE_ALLOW_HTTP=true".to_owned(),
            "NO_PROXY=127.0.0.0/8".to_owned(),
        ]
    }

    /// Fails the requests for which `interceptor` returns a status.
    pub(super) fn intercept(
        &self,
        interceptor: impl FnMut(&Request) -> Option<u16> + Send + 'static,
    ) {
        self.shared.state.lock().unwrap().interceptor = Some(Box::new(interceptor));
    }

    pub(super) fn unfinished_parts(&self) -> usize {
        self.shared.state.lock().unwrap().parts.len()
    }

    pub(super) fn set(&self, mood: Mood) {
        let mut state = self.shared.state.lock().unwrap();
        state.mood = mood;
        state.suffered = 0;
        self.shared.changed.notify_all();
    }

    /// Requests that suffered from the mood.
    pub(super) fn suffered(&self) -> usize {
        self.shared.state.lock().unwrap().suffered
    }

    /// Objects that were written in parts.
    pub(super) fn uploads(&self) -> usize {
        self.shared.state.lock().unwrap().uploads
    }

    /// Directories that have a database.
    pub(super) fn timelines(&self) -> BTreeSet<String> {
        let keys = self.keys();
        let bases = keys.iter().filter_map(|key| key.split_once("/base-"));
        bases.map(|(timeline, _)| timeline.to_owned()).collect()
    }

    pub(super) fn keys(&self) -> Vec<String> {
        let state = self.shared.state.lock().unwrap();
        state.objects.keys().cloned().collect()
    }
}

fn serve(stream: &TcpStream, shared: &Shared) {
    let mut reader = BufReader::new(stream);
    while let Some(request) = read(&mut reader) {
        let mut state = shared.state.lock().unwrap();
        let is_write = request.method != "GET";
        if is_write && state.mood != Mood::Well {
            state.suffered += 1;
        }
        while is_write && state.mood == Mood::Stuck {
            state = shared.changed.wait(state).unwrap();
        }
        let mood = if is_write { state.mood } else { Mood::Well };
        let (status, headers, body) = match mood {
            Mood::Full => (503, String::new(), b"it is full".to_vec()),
            _ => state.answer(request),
        };
        drop(state);
        if mood == Mood::Forgetful {
            return;
        }
        let (status, missing) = if status == STALL {
            (200, 1)
        } else {
            (status, 0)
        };
        let head = format!(
            "HTTP/1.1 {status} .\r\netag: \"1\"\r\nlast-modified: Thu, 24 Dec 2026 00:00:00 GMT\r\n{headers}content-length: {}\r\n\r\n",
            body.len() + missing
        );
        let mut stream = stream;
        if stream
            .write_all(&[head.as_bytes(), &body].concat())
            .is_err()
        {
            return;
        }
    }
}

/// Bytes that a URL has in hexadecimal.
fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap().into_owned()
}

fn read(reader: &mut BufReader<&TcpStream>) -> Option<Request> {
    let mut next = || {
        let mut line = String::new();
        reader.read_line(&mut line).ok().filter(|read| *read > 0)?;
        Some(line.trim_end().to_owned())
    };
    let line = next()?;
    let (method, target) = line.split_once(' ')?;
    let (path, query) = target
        .split(' ')
        .next()?
        .split_once('?')
        .unwrap_or((target.split(' ').next()?, ""));
    let query = query.split('&').filter(|pair| !pair.is_empty());
    let query = query.map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (name.to_owned(), decoded(value))
    });
    let query = query.collect();
    let (method, key) = (
        method.to_owned(),
        decoded(
            path.trim_start_matches("http://")
                .splitn(3, '/')
                .nth(2)
                .unwrap_or(""),
        ),
    );
    let (mut length, mut range, mut has_checksum) = (0, None, false);
    loop {
        let line = next()?.to_lowercase();
        match line.split_once(": ") {
            Some(("content-length", value)) => length = value.parse().unwrap(),
            Some(("range", value)) => {
                let (from, to) = value
                    .strip_prefix("bytes=")
                    .unwrap()
                    .split_once('-')
                    .unwrap();
                range = Some((from.parse().unwrap(), to.parse::<usize>().unwrap() + 1));
            }
            Some((name, _)) => has_checksum |= name.starts_with("x-amz-checksum-"),
            None => break,
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some(Request {
        method,
        key,
        has_checksum,
        query,
        range,
        body,
    })
}

impl State {
    fn answer(&mut self, request: Request) -> (u16, String, Vec<u8>) {
        if let Some(status) = self
            .interceptor
            .as_mut()
            .and_then(|intercept| intercept(&request))
        {
            return (status, String::new(), Vec::new());
        }
        let Request {
            method,
            key,
            mut query,
            range,
            body,
            ..
        } = request;
        let done = |status| (status, String::new(), Vec::new());
        let upload = query.remove("uploadId");
        match (&*method, upload) {
            ("GET", _) if query.contains_key("list-type") => {
                (200, String::new(), self.list(&query).into_bytes())
            }
            ("GET", _) => {
                let Some(object) = self.objects.get(&key) else {
                    return done(404);
                };
                let (from, to) = range.unwrap_or((0, object.len()));
                let headers = format!(
                    "content-range: bytes {from}-{}/{}\r\n",
                    to - 1,
                    object.len()
                );
                (206, headers, object[from..to].to_vec())
            }
            ("PUT", None) => {
                self.objects.insert(key, body);
                done(200)
            }
            ("PUT", Some(upload)) => {
                let number = query["partNumber"].parse().unwrap();
                self.parts.insert((upload, number), body);
                done(200)
            }
            ("POST", None) => {
                let id = format!("<UploadId>{key}</UploadId>");
                let answer =
                    format!("<InitiateMultipartUploadResult>{id}</InitiateMultipartUploadResult>");
                (200, String::new(), answer.into_bytes())
            }
            ("POST", Some(upload)) => {
                let parts = std::mem::take(&mut self.parts);
                let (own, others) = parts.into_iter().partition(|((id, _), _)| *id == upload);
                self.parts = others;
                let own: BTreeMap<_, Vec<u8>> = own;
                self.objects
                    .insert(key, own.into_values().flatten().collect());
                self.uploads += 1;
                let answer =
                    "<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>";
                (200, String::new(), answer.into())
            }
            (_, Some(upload)) => {
                self.parts.retain(|(id, _), _| *id != upload);
                done(204)
            }
            _ => {
                self.objects.remove(&key);
                done(204)
            }
        }
    }

    fn list(&self, query: &BTreeMap<String, String>) -> String {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let (mut files, mut dirs) = (Vec::new(), Vec::new());
        for (key, object) in &self.objects {
            let Some(rest) = key.strip_prefix(prefix) else {
                continue;
            };
            match rest
                .split_once('/')
                .filter(|_| query.contains_key("delimiter"))
            {
                Some((dir, _)) => dirs.push(format!("{prefix}{dir}/")),
                None => {
                    let time = "2026-12-24T00:00:00.000Z";
                    files.push(format!(
                        "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>{time}</LastModified></Contents>",
                        object.len()
                    ));
                }
            }
        }
        dirs.dedup();
        let dirs = dirs
            .iter()
            .map(|dir| format!("<CommonPrefixes><Prefix>{dir}</Prefix></CommonPrefixes>"));
        format!(
            "<ListBucketResult>{}{}</ListBucketResult>",
            files.concat(),
            dirs.collect::<String>()
        )
    }
}
