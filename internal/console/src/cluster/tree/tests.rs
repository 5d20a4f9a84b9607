use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

fn pair(key: &[u8]) -> KeyValue {
    KeyValue {
        key: key.to_vec().into(),
        ..KeyValue::default()
    }
}

/// A server that gives `chunk` keys at a time; also counts its requests.
fn page(keys: &BTreeSet<Vec<u8>>, lister: &mut Lister, chunk: usize) -> (Page, usize) {
    for requests in 1.. {
        assert!(requests < 10_000, "no end");
        let end = &lister.end[..];
        let in_range = keys.iter().filter(|key| key[..] >= lister.from[..]);
        let mut in_range = in_range.filter(|key| end == b"\0" || key[..] < *end);
        let answer: Vec<_> = in_range.by_ref().take(chunk).map(|key| pair(key)).collect();
        if let Some(page) = lister.take(answer, in_range.next().is_none()) {
            return (page, requests);
        }
    }
    unreachable!("the loop has no end");
}

/// All entries, by looking at every key.
fn model(keys: &BTreeSet<Vec<u8>>, prefix: &[u8], separator: u8) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for key in keys.iter().filter(|key| key.starts_with(prefix)) {
        let entry = match folder_length(key, prefix.len(), separator) {
            Some(length) => Entry::Folder(key[..length].to_vec().into()),
            None => Entry::Key(pair(key)),
        };
        if entries.last() != Some(&entry) {
            entries.push(entry);
        }
    }
    entries
}

#[test]
fn separators_that_come_first_belong_to_the_name() {
    let folder = |key: &str, prefix: &str| {
        let length = folder_length(key.as_bytes(), prefix.len(), b'/');
        length.map(|length| key[..length].to_owned())
    };
    assert_eq!(
        folder("/registry/pods/a", "").as_deref(),
        Some("/registry/")
    );
    assert_eq!(
        folder("/registry/pods/a", "/registry/").as_deref(),
        Some("/registry/pods/")
    );
    assert_eq!(folder("/registry/pods/a", "/registry/pods/"), None);
    assert_eq!(folder("a//b", "a/"), None);
    assert_eq!(folder("//", ""), None);
}

#[test]
fn a_large_folder_costs_one_request() {
    let mut keys: BTreeSet<Vec<u8>> = (0..5_000).map(|n| format!("a/{n}").into_bytes()).collect();
    keys.insert(b"b".to_vec());
    let mut lister = Lister::new(Bytes::new(), None, b'/', 100);
    let (page, requests) = page(&keys, &mut lister, 64);
    assert_eq!(
        page.entries,
        [Entry::Folder("a/".into()), Entry::Key(pair(b"b"))]
    );
    assert_eq!((requests, page.next), (2, None));
}

fn keys() -> impl Strategy<Value = BTreeSet<Vec<u8>>> {
    // Few letters, so that folders meet, and the greatest byte, behind which there is no prefix.
    let byte = prop::sample::select(&[b'/', b'/', b'a', b'b', 0, 0xff][..]);
    let key = proptest::collection::vec(byte, 1..7);
    proptest::collection::btree_set(key, 0..60)
}

proptest! {
    /// Pages put one behind the other are what a look at every key gives, whatever their size.
    #[test]
    fn pages_have_every_entry_once(
        keys in keys(), prefix in 0_usize..4, limit in 1_usize..7, chunk in 1_usize..9,
    ) {
        let prefix = [&b""[..], b"a/", b"\xff", b"/"][prefix];
        let mut found = Vec::new();
        let mut from = None;
        loop {
            let mut lister = Lister::new(prefix.to_vec().into(), from, b'/', limit);
            let (page, _) = page(&keys, &mut lister, chunk);
            prop_assert!(page.entries.len() <= limit);
            found.extend(page.entries);
            from = page.next;
            if from.is_none() {
                break;
            }
        }
        prop_assert_eq!(found, model(&keys, prefix, b'/'));
    }
}
