//! Hints: given back as they were kept, or not at all.
use varve_vfs::{CrashRule, Fs, HintFile, OpenOptions, SimFs};

const PATH: &str = "/hint";

fn place(fs: &SimFs) -> HintFile {
    HintFile::new(fs, PATH.into())
}

fn keep(fs: &SimFs, about: &[u8], blocks: &[Vec<u8>]) {
    let mut place = place(fs);
    place.forget(fs);
    assert!(place.is_due());
    place.keep(fs, about, &mut blocks.iter().cloned()).unwrap();
}

/// All blocks, `None` unless the hint is there, about this, and whole.
fn read(fs: &SimFs, about: &[u8]) -> Option<Vec<Vec<u8>>> {
    place(fs).open(fs, about)?.collect::<Result<_, _>>().ok()
}

fn blocks(fill: u8) -> Vec<Vec<u8>> {
    (1..6).map(|n| vec![fill; n * 30]).collect()
}

#[test]
fn a_hint_is_given_back_to_whom_it_is_about() {
    let fs = SimFs::new();
    assert_eq!(read(&fs, b"one"), None);
    keep(&fs, b"one", &blocks(1));
    assert_eq!(read(&fs, b"one"), Some(blocks(1)));
    assert_eq!(read(&fs, b"two"), None);
    assert_eq!(read(&fs, b"on"), None);
    keep(&fs, b"two", &[]);
    assert_eq!(read(&fs, b"two"), Some(vec![]));
}

#[test]
fn a_store_that_did_not_change_keeps_its_hint() {
    let fs = SimFs::new();
    keep(&fs, b"one", &blocks(1));
    let mut place = place(&fs);
    let mut none = std::iter::from_fn(|| panic!("nobody asks for blocks"));
    place.keep(&fs, b"one", &mut none).unwrap();
    assert_eq!(read(&fs, b"one"), Some(blocks(1)));
    place.forget(&fs);
    assert!(!fs.exists(PATH.as_ref()).unwrap());
}

#[test]
fn a_hint_with_any_byte_changed_or_cut_anywhere_is_worth_nothing() {
    let fs = SimFs::new();
    keep(&fs, b"one", &blocks(1));
    let good = fs.read(PATH.as_ref()).unwrap();
    let put = |bytes: &[u8]| {
        let file = fs.open(PATH.as_ref(), OpenOptions::create_truncate());
        file.unwrap().write_all_at(bytes, 0).unwrap();
    };
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1 << (at % 8);
        put(&bad);
        assert_eq!(read(&fs, b"one"), None, "byte {at}");
        put(&good[..at]);
        assert_eq!(read(&fs, b"one"), None, "{at} bytes");
    }
    put(&[&good[..], &[0]].concat());
    assert_eq!(read(&fs, b"one"), None, "longer");
    put(&good);
    assert_eq!(read(&fs, b"one"), Some(blocks(1)));
}

/// One hint is written over another and the power goes: what is left is one of them, or none.
#[test]
fn after_a_power_cut_no_hint_is_made_of_two() {
    let fs = SimFs::new();
    let long = |fill| vec![vec![fill; 700]; 9];
    keep(&fs, b"one", &long(1));
    let file = fs.open(PATH.as_ref(), OpenOptions::read_write()).unwrap();
    file.sync_data().unwrap();
    fs.sync_dir("/".as_ref()).unwrap();
    keep(&fs, b"two", &long(2));
    for rule in CrashRule::ALL {
        for seed in 0..50 {
            let image = fs.crash_image(rule, seed);
            let (one, two) = (read(&image, b"one"), read(&image, b"two"));
            assert!(one.is_none() || one == Some(long(1)), "{rule:?}, {seed}");
            assert!(two.is_none() || two == Some(long(2)), "{rule:?}, {seed}");
        }
    }
}
