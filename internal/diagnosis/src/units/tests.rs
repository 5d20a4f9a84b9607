use std::time::Duration;

use super::{number, size, time};

#[test]
fn sizes_have_the_unit_that_fits() {
    for (bytes, text) in [
        (0, "0 B"),
        (1023, "1023 B"),
        (1024, "1.0 KiB"),
        (1536, "1.5 KiB"),
        (10 << 10, "10 KiB"),
        (1 << 20, "1.0 MiB"),
        (2 << 30, "2.0 GiB"),
        (u64::MAX, "16383 PiB"),
    ] {
        assert_eq!(size(bytes), text);
    }
}

#[test]
fn thousands_stand_apart() {
    for (n, text) in [
        (0, "0"),
        (999, "999"),
        (1000, "1,000"),
        (-1_234_567, "-1,234,567"),
    ] {
        assert_eq!(number(n), text);
    }
    assert_eq!(number(i64::MIN), "-9,223,372,036,854,775,808");
}

#[test]
fn times_have_the_precision_that_fits() {
    for (millis, text) in [
        (0, "0 us"),
        (5, "5 ms"),
        (1_250, "1.2 s"),
        (59_000, "59 s"),
        (150_000, "2 min 30 s"),
        (7_260_000, "2 h 1 min"),
        (864_000_000, "10 days"),
    ] {
        assert_eq!(time(Duration::from_millis(millis)), text);
    }
}
