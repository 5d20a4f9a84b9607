//! Our answers beside those of a genuine etcd 3.4.
use std::path::Path;

use varve_v2store::Store;

use crate::etcd::Etcd;
use crate::ours::Ours;
use crate::script::{Server as _, run};

const SCRIPT: &str = include_str!("../data/answers.txt");

/// Entries after which etcd takes a snapshot, and writes after the script. More than the history holds stand
/// between the script and the snapshot, so that no event in it has a time.
const SNAPSHOT_COUNT: u32 = 1_250;
const WRITES: u32 = 1_300;

#[track_caller]
fn compare(ours: &str, theirs: &str) {
    let mut step = "";
    for (our, their) in ours.lines().zip(theirs.lines()) {
        assert_eq!(our, their, "after {step}");
        step = our;
    }
    assert_eq!(ours.len(), theirs.len());
}

/// Shows the first difference of two long texts.
#[track_caller]
pub(crate) fn compare_bytes(ours: &[u8], theirs: &[u8]) {
    let same = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
    let shown = |text: &[u8]| {
        let shown = same.saturating_sub(80)..text.len().min(same + 80);
        String::from_utf8_lossy(&text[shown]).into_owned()
    };
    assert_eq!(shown(ours), shown(theirs), "at byte {same}");
}

#[test]
fn every_request_is_answered_as_recorded() {
    let mut ours = Ours::new("8e9e05c52164694d", "http://p", "http://c");
    compare(&run(SCRIPT, &mut ours), SCRIPT);
}

/// With `REWRITE=1` in the environment, etcd's answers are recorded anew. Read the difference before you commit it.
#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn etcd_answers_as_recorded_and_saves_the_same_store() {
    let mut etcd = Etcd::start(SNAPSHOT_COUNT);
    let mut ours = Ours::new(&etcd.member(), &etcd.peer_url, &etcd.client_url);
    let answers = run(SCRIPT, &mut etcd);
    if std::env::var_os("REWRITE").is_some() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/answers.txt");
        std::fs::write(file, &answers).unwrap();
    }
    run(SCRIPT, &mut ours);
    let write = |n| (format!("/n/{}", n % 7), format!("value=%00{n}%3c%ff"));
    for n in 0..WRITES {
        let (target, body) = write(n);
        etcd.request("PUT", &target, &body);
    }
    let theirs = etcd.snapshot();
    let index = Store::from_json(&theirs).unwrap().index();
    for n in 0.. {
        if ours.store.index() == index {
            break;
        }
        let (target, body) = write(n);
        ours.request("PUT", &target, &body);
    }
    compare_bytes(
        &without_reads(&ours.store.to_json()),
        &without_reads(&theirs),
    );
    compare(&answers, SCRIPT);
}

/// The JSON of a store, without the number of reads: etcd makes some for itself.
pub(crate) fn without_reads(json: &[u8]) -> Vec<u8> {
    let json = str::from_utf8(json).unwrap();
    let (before, rest) = json.split_once("\"getsSuccess\"").unwrap();
    let (_, after) = rest.split_once("\"setsSuccess\"").unwrap();
    [before, after].concat().into_bytes()
}
