use super::*;

/// The value of the key `a`.
fn value(text: &str) -> Value {
    match parse(&format!("a: {text}")) {
        Ok(Value::Map(mut entries)) => entries.pop().unwrap().1,
        other => panic!("{text:?}: {other:?}"),
    }
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

#[test]
fn words_mean_what_they_mean_in_yaml_1_1() {
    for (written, meant) in [
        ("", Value::Null),
        ("~", Value::Null),
        ("yes", Value::Bool(true)),
        ("off", Value::Bool(false)),
        ("'off'", text("off")),
        ("!!bool 'no'", Value::Bool(false)),
        ("7", Value::Integer(7)),
        ("+7", Value::Integer(7)),
        ("-7", Value::Integer(-7)),
        ("0x10", Value::Integer(16)),
        ("010", Value::Integer(8)),
        ("0o10", Value::Integer(8)),
        ("0b11", Value::Integer(3)),
        ("08", Value::Integer(8)),
        ("0", Value::Integer(0)),
        ("1_000", Value::Integer(1000)),
        ("1e4", Value::Integer(10_000)),
        ("300.0", Value::Integer(300)),
        (
            "18446744073709551615",
            Value::Integer(18_446_744_073_709_551_615),
        ),
        ("1.5", Value::Fraction("1.5".to_owned())),
        (".inf", Value::Fraction(".inf".to_owned())),
        ("1:30", text("1:30")),
        ("2020-01-01", text("2020-01-01")),
        ("1,000", text("1,000")),
        ("_1", text("_1")),
        ("!!str 5", text("5")),
        ("!foo b", text("b")),
        ("\"\\u0062\" # c", text("b")),
        ("http://h:1", text("http://h:1")),
        ("[1, b]", Value::List(vec![Value::Integer(1), text("b")])),
        (
            "{b: 1}",
            Value::Map(vec![("b".to_owned(), Value::Integer(1))]),
        ),
    ] {
        assert_eq!(value(written), meant, "{written:?}");
    }
}

#[test]
fn json_and_empty_files_are_documents_too() {
    let entry = |key: &str, value| (key.to_owned(), value);
    assert_eq!(
        parse(r#"{"a": "b", "c": {"d": [true, null]}}"#).unwrap(),
        Value::Map(vec![
            entry("a", text("b")),
            entry(
                "c",
                Value::Map(vec![entry(
                    "d",
                    Value::List(vec![Value::Bool(true), Value::Null])
                )])
            ),
        ])
    );
    for empty in ["", "# nothing\n", "---\n", "null"] {
        assert_eq!(parse(empty), Ok(Value::Null), "{empty:?}");
    }
    assert_eq!(
        parse("a: 1\n---\na: 2"),
        Ok(Value::Map(vec![entry("a", Value::Integer(1))]))
    );
}

#[test]
fn aliases_and_merges_copy_what_they_name() {
    let names = |document: &str| match parse(document).unwrap() {
        Value::Map(entries) => entries
            .into_iter()
            .filter(|(key, _)| key == "a")
            .map(|(_, value)| key_text(value).unwrap())
            .collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(names("b: &x c\na: *x"), ["c"]);
    // The last one counts.
    assert_eq!(names("a: 1\n<<: {a: 2}"), ["1", "2"]);
    assert_eq!(names("<<: [{a: 1}, {a: 2}]"), ["2", "1"]);
}

#[test]
fn what_cannot_be_read_is_refused_with_its_line() {
    let bomb = (0..20).fold("a0: &a0 [x]\n".to_owned(), |text, n| {
        format!("{text}a{}: &a{} [*a{n}, *a{n}]\n", n + 1, n + 1)
    });
    for (document, line) in [
        ("a: 1\n\tb: 2", 1),
        ("a: *x", 1),
        ("a: &x [*x]", 1),
        ("a: 1\n<<: 5", 2),
        ("? [a]\n: b", 1),
        (&"[".repeat(100), 1),
        (&bomb, 8),
    ] {
        let error = parse(document).unwrap_err();
        assert!(
            error.starts_with(&format!("line {line}: ")),
            "{document:.60}: {error}"
        );
    }
}

#[test]
fn spacing_is_as_lenient_as_in_etcd() {
    for (lenient, strict) in [
        ("a: \"b,\\\nc\"", "a: b,c"),
        (
            "a: \"b\\\"\r\n\r\nc\\\\\"\r\nd: e",
            "a: \"b\\\"\\nc\\\\\"\nd: e",
        ),
        ("a:\n  b: 'c''\nd\n\te'\n  f: g", "a: {b: c' d e, f: g}"),
        (
            "a: \"b\"# c\nd: '\u{e9}#'#\ne: [f]# g\nh: i#j",
            "{a: b, d: \u{e9}#, e: [f], h: i#j}",
        ),
        ("a: >-# b\n  c\n  'd'#", "a: c 'd'#"),
        (
            "a:\n  b: [\nc,# x\n\"d\",\n\te\n]\nf: g",
            "{a: {b: [c, d, e]}, f: g}",
        ),
        ("a: {\nb: c,\n\td: e\n}", "a: {b: c, d: e}"),
    ] {
        let before = "# gr\u{f6}\u{df}e\nx: \u{e9} # \u{fc}\ny: |\n  \u{f6}\nz: \u{e4}\n";
        let Value::Map(expected) = parse(strict).unwrap() else {
            panic!("{strict}")
        };
        match parse(&format!("{before}{lenient}")) {
            Ok(Value::Map(entries)) => assert_eq!(entries[3..], expected, "{lenient}"),
            other => panic!("{lenient}: {other:?}"),
        }
    }
    for invalid in [
        "a: 'b\nc: d",
        "a: [b,\nc: d",
        "a:\n\tb: c",
        "a:\n  b: 'c'\n d: e",
    ] {
        assert!(parse(invalid).is_err(), "{invalid}");
    }
}
