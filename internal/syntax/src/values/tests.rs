use super::*;

#[test]
fn durations_are_read_as_go_reads_them() {
    for (text, millis) in [
        ("0", 0),
        ("300ms", 300),
        ("10m", 600_000),
        ("2h45m", 9_900_000),
        ("1.5h", 5_400_000),
        (".5s", 500),
        ("1h0m0.25s", 3_600_250),
        ("1000us", 1),
        ("+1s", 1000),
        ("-0", 0),
        ("-1h", 0),
    ] {
        assert_eq!(
            parse_duration(text),
            Ok(Duration::from_millis(millis)),
            "{text}"
        );
    }
    assert_eq!(parse_duration("7ns"), Ok(Duration::from_nanos(7)));
}

#[test]
fn what_go_refuses_is_refused() {
    for text in [
        "",
        "5",
        "s",
        ".s",
        "1.2.3s",
        "1x",
        "1h x",
        "9999999999h",
        "+",
        "1 s",
    ] {
        assert!(parse_duration(text).is_err(), "{text}");
    }
    for text in ["", "yes", "2", "tRUE", " true"] {
        assert!(parse_bool(text).is_err(), "{text}");
    }
}

#[test]
fn numbers_are_read_as_go_reads_them() {
    for (text, number) in [
        ("0", 0),
        ("100", 100),
        ("0x64", 100),
        ("0X6_4", 100),
        ("0b1100100", 100),
        ("0o144", 100),
        ("0144", 100),
        ("0_144", 100),
        ("1_0_0", 100),
    ] {
        assert_eq!(parse_uint::<u8>(text), Ok(number), "{text}");
        assert_eq!(parse_int(&format!("-{text}")), Ok(-i64::from(number)));
        assert_eq!(parse_count(&format!("+{text}")), Ok(number.into()));
    }
    assert_eq!(parse_uint(&u64::MAX.to_string()), Ok(u64::MAX));
    assert_eq!(parse_int(&i64::MIN.to_string()), Ok(i64::MIN));
    for text in [
        "",
        "_1",
        "1_",
        "1__0",
        "0x",
        "0x_",
        "08",
        "0b2",
        "1.0",
        "1e3",
        " 1",
        "+-1",
        "--1",
        "ten",
        "18446744073709551616",
    ] {
        assert!(parse_uint::<u64>(text).is_err(), "{text}");
        assert!(parse_int(text).is_err(), "{text}");
    }
    assert!(parse_uint::<u8>("256").is_err() && parse_uint::<u8>("+1").is_err());
    assert!(parse_int("9223372036854775808").is_err());
}

#[test]
fn booleans_are_read_as_go_reads_them() {
    for text in ["1", "t", "T", "true", "TRUE", "True"] {
        assert_eq!(parse_bool(text), Ok(true));
    }
    for text in ["0", "f", "F", "false", "FALSE", "False"] {
        assert_eq!(parse_bool(text), Ok(false));
    }
}
