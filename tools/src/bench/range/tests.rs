use clap::Parser;

use super::super::args::{Cli, Command};
use super::*;

#[test]
fn flags_become_fields_of_the_request() {
    let parse = |line: &[&str]| {
        let line = ["varve-bench", "range"].iter().chain(line);
        match Cli::parse_from(line).command {
            Command::Range(args) => request(&args),
            _ => panic!("not range"),
        }
    };
    let plain = parse(&["k"]);
    assert_eq!(
        (&plain.key[..], &plain.range_end[..]),
        (&b"k"[..], &b""[..])
    );
    assert!(!plain.serializable && !plain.count_only && !plain.keys_only);
    let all = parse(&["--prefix", "--consistency=s", "--limit=7", "--keys-only"]);
    assert_eq!((&all.key[..], &all.range_end[..]), (&b"\0"[..], &b"\0"[..]));
    assert!(all.serializable && all.keys_only);
    assert_eq!(all.limit, 7);
    assert_eq!(parse(&["a", "f"]).range_end, "f");
}
