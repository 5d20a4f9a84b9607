//! Lines as requests to `/v2/keys`: each is refused, or has the same effect after its way through the log.
//!
//! A line is a digit for the method, a target, a blank, and a form.
#![no_main]
use libfuzzer_sys::fuzz_target;
use varve_v2store::{Expiry, KeysRequest, Request, Store, Time, WatchOptions};

const METHODS: [&str; 6] = ["GET", "PUT", "POST", "DELETE", "HEAD", "SYNC"];

fuzz_target!(|data: &[u8]| {
    let mut store = Store::new();
    let mut now = Time::from_unix_nanos(1_800_000_000_000_000_000);
    let _ = store.set("/1/a/b", "1", Expiry::NEVER, now);
    for line in data.split(|byte| *byte == b'\n') {
        let Some((method, line)) = line.split_first() else {
            continue;
        };
        let method = METHODS[usize::from(*method) % METHODS.len()];
        let (target, body) = match line.iter().position(|byte| *byte == b' ') {
            Some(at) => (&line[..at], &line[at + 1..]),
            None => (line, &[][..]),
        };
        let target = String::from_utf8_lossy(target);
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        now = Time::from_unix_nanos(now.unix_nanos() + 1_000_000_000);
        let mut keys = match KeysRequest::parse(method, path, query, body, now) {
            Ok(keys) => keys,
            Err(error) => {
                assert!(error.to_json("/1").starts_with(b"{\"errorCode\":"));
                continue;
            }
        };
        assert!(keys.request.path.as_bytes().starts_with(b"/1"));
        keys.request.time = now.unix_nanos();
        if keys.request.wait {
            let options = WatchOptions {
                recursive: keys.request.recursive,
                stream: keys.request.stream,
                since: keys.request.since,
            };
            drop(store.watch(&keys.request.path, options));
            continue;
        }
        let logged = Request::decode(&keys.request.encode()).expect("own encoding is read");
        assert_eq!(logged, keys.request);
        let before = store.index();
        match store.apply(&logged, now) {
            Ok(Some(event)) => {
                let answer = keys.answer(Ok(&event));
                assert!(answer.body.ends_with(b"}\n"));
            }
            Ok(None) => {}
            Err(error) => {
                assert_eq!(store.index(), before);
                assert!(keys.answer(Err(&error)).status >= 400);
            }
        }
    }
    // A saved store has room for a thousand events, and takes a thousand times as long as a request: one in 512 inputs.
    if !crc32c::crc32c(data).is_multiple_of(512) {
        return;
    }
    // Keys that are not UTF-8 are only saved as such text once.
    let saved = |store: &Store| Store::from_json(&store.to_json()).expect("own JSON parses");
    let again = saved(&store);
    assert_eq!(saved(&again).to_json(), again.to_json());
});
