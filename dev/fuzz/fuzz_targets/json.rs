//! Texts as requests of the JSON gateway. What is taken can be written, and read again to the same message; the scanner
//! finds the same end however the text arrives. The first byte says as which message.
#![no_main]
use libfuzzer_sys::fuzz_target;
// Its allocator.
use varve_fuzz as _;
use varve_proto::json::{Dialect, Escapes, Message, Scanner, method, read, write};

const METHODS: [(&str, &str); 4] = [
    ("etcdserverpb.KV", "Txn"),
    ("etcdserverpb.Watch", "Watch"),
    ("etcdserverpb.Auth", "RoleGrantPermission"),
    ("etcdserverpb.Maintenance", "Alarm"),
];

fuzz_target!(|data: &[u8]| {
    let Some((&kind, text)) = data.split_first() else {
        return;
    };
    assert_eq!(
        end(text, text.len().max(1)),
        end(text, usize::from(kind / 8) + 1)
    );
    let (service, name) = METHODS[usize::from(kind % 4)];
    let message = method(service, name).expect("a method of etcd").request;
    let (dialect, escapes) = if kind & 4 == 0 {
        (Dialect::Jsonpb, Escapes::Html)
    } else {
        (Dialect::Protojson, Escapes::Needed)
    };
    if let Ok(wire) = read(message, text, dialect) {
        let text = written(message, &wire, escapes);
        let again = read(message, text.as_bytes(), dialect).expect("what was written can be read");
        assert_eq!(written(message, &again, escapes), text);
    }
});

fn written(message: &'static Message, wire: &[u8], escapes: Escapes) -> String {
    let mut text = String::new();
    write(message, wire, escapes, &mut text).expect("what was read can be written");
    text
}

/// Where a value ends in `text` when it arrives in pieces of this length; or what is wrong with it.
fn end(text: &[u8], piece: usize) -> Result<Option<usize>, String> {
    let mut scanner = Scanner::default();
    let mut fed = 0;
    for bytes in text.chunks(piece) {
        if let Some(length) = scanner.feed(bytes).map_err(|error| error.to_string())? {
            return Ok(Some(fed + length));
        }
        fed += bytes.len();
    }
    let whole = scanner.finish().map_err(|error| error.to_string())?;
    Ok(whole.then_some(fed))
}
