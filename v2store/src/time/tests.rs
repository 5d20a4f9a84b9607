use super::*;

#[test]
fn times_are_written_as_go_writes_them_and_read_back() {
    for (nanos, text) in [
        (0, "1970-01-01T00:00:00Z"),
        (1, "1970-01-01T00:00:00.000000001Z"),
        (-1, "1969-12-31T23:59:59.999999999Z"),
        (951_782_400_000_000_000, "2000-02-29T00:00:00Z"),
        (1_795_299_129_103_889_361, "2026-11-21T22:12:09.103889361Z"),
        (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
        (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
    ] {
        let time = Time::from_unix_nanos(nanos);
        assert_eq!(time.to_string(), text);
        assert_eq!(Time::parse(text), Some(time));
        assert_eq!(time.unix_nanos(), nanos);
    }
    assert_eq!(Time::ZERO.to_string(), "0001-01-01T00:00:00Z");
}

#[test]
fn every_day_of_eight_centuries_has_one_date() {
    let mut before = String::new();
    for days in -135_140..157_054 {
        let time = Time {
            seconds: days * SECONDS_PER_DAY,
            ..Time::ZERO
        };
        let text = time.to_string();
        assert!(before < text, "{before} {text}");
        assert_eq!(Time::parse(&text), Some(time));
        before = text;
    }
    assert_eq!(before, "2399-12-31T00:00:00Z");
}

#[test]
fn the_time_zone_is_kept_and_does_not_count() {
    let text = "2026-11-21T23:12:09.5+01:00";
    let time = Time::parse(text).unwrap();
    assert_eq!(time.to_string(), text);
    assert_eq!(Some(time), Time::parse("2026-11-21T22:12:09.5Z"));
    let west = "0001-01-01T00:00:00-05:30";
    assert_eq!(Time::parse(west).unwrap().to_string(), west);
}

#[test]
fn what_is_no_time_is_refused() {
    for text in [
        "",
        "2026-11-21",
        "2026-11-21T22:12:09",
        "2026-11-21 22:12:09Z",
        "2026-02-29T00:00:00Z",
        "2026-00-01T00:00:00Z",
        "2026-13-01T00:00:00Z",
        "2026-11-21T24:00:00Z",
        "2026-11-21T22:60:00Z",
        "2026-11-21T22:12:09.Z",
        "2026-11-21T22:12:09+1:00",
        "2026-11-21T22:12:09Zz",
        "+026-11-21T22:12:09Z",
    ] {
        assert_eq!(Time::parse(text), None, "{text}");
    }
}

#[test]
fn a_ttl_is_rounded_up_to_whole_seconds() {
    let now = Time::from_unix_nanos(0);
    for (nanos, seconds) in [
        (1, 1),
        (1_000_000_000, 1),
        (1_000_000_001, 2),
        (0, 0),
        (-1_500_000_000, -1),
    ] {
        assert_eq!(Time::from_unix_nanos(nanos).seconds_after(now), seconds);
    }
    assert!(Time::ZERO.seconds_after(now) < -9_000_000_000);
}
