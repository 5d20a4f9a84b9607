use std::io::Read as _;

use flate2::read::GzDecoder;
use varve_proto::wire::{Fields, get_varint};

use super::*;

fn place(function: &str, line: u32) -> Frame {
    Frame {
        function: function.to_owned(),
        file: "a.rs".to_owned(),
        line,
    }
}

#[test]
fn a_bare_name_is_completed_by_its_file() {
    let name = |function: &str, file: &str| Frame::new(function.into(), file.into(), 1).function;
    let file = "/x/server/src/apply/state.rs";
    assert_eq!(name("apply", file), "server::apply::state::apply");
    assert_eq!(name("a::apply", file), "a::apply");
    assert_eq!(name("<a::T>::apply", file), "<a::T>::apply");
    assert_eq!(name("f<a::T>", file), "server::apply::state::f<a::T>");
    assert_eq!(name("main", "main.c"), "main");
}

/// The contents of all fields with this number.
fn all(message: &[u8], number: u32) -> Vec<Vec<u8>> {
    let fields = Fields::new(message).map(Result::unwrap);
    fields
        .filter(|field| field.number == number)
        .map(|field| field.bytes().unwrap().to_vec())
        .collect()
}

fn number(message: &[u8], field: u32) -> u64 {
    let mut fields = Fields::new(message).map(Result::unwrap);
    fields
        .find(|found| found.number == field)
        .map_or(0, |found| found.uint64().unwrap())
}

fn packed(mut bytes: &[u8]) -> Vec<u64> {
    let mut numbers = Vec::new();
    while !bytes.is_empty() {
        let (number, length) = get_varint(bytes).unwrap();
        numbers.push(number);
        bytes = &bytes[length..];
    }
    numbers
}

#[test]
fn a_profile_names_what_its_samples_mean() {
    let mut profile = Profile::new(&[("samples", "count"), ("cpu", "nanoseconds")]);
    profile.add([place("inner", 7), place("outer", 3)], &[1, 10]);
    profile.add([place("outer", 3)], &[2, 20]);
    let began = UNIX_EPOCH + Duration::from_secs(5);
    let period = (("cpu", "nanoseconds"), 10);
    let packed_file = profile
        .finish(began, Duration::from_secs(1), period)
        .unwrap();
    let mut file = Vec::new();
    GzDecoder::new(&packed_file[..])
        .read_to_end(&mut file)
        .unwrap();

    let strings = all(&file, 6);
    assert_eq!(strings[0], b"");
    let string = |number: u64| String::from_utf8(strings[usize::try_from(number).unwrap()].clone());
    let kinds: Vec<_> = all(&file, 1)
        .iter()
        .map(|figure| string(number(figure, 1)).unwrap())
        .collect();
    assert_eq!(kinds, ["samples", "cpu"]);
    let functions = all(&file, 5);
    let names: Vec<_> = functions
        .iter()
        .map(|function| string(number(function, 2)).unwrap())
        .collect();
    assert_eq!(names, ["inner", "outer"]);
    let samples = all(&file, 2);
    assert_eq!(packed(&all(&samples[0], 1)[0]), [1, 2]);
    assert_eq!(packed(&all(&samples[1], 1)[0]), [2]);
    assert_eq!(packed(&all(&samples[1], 2)[0]), [2, 20]);
    assert_eq!(number(&all(&all(&file, 4)[0], 4)[0], 2), 7);
    assert_eq!((number(&file, 9), number(&file, 12)), (5_000_000_000, 10));
}
