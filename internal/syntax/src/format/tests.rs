use super::*;

#[test]
fn a_duration_reads_as_go_writes_it() {
    let check = |nanos, text| assert_eq!(format_duration(Duration::from_nanos(nanos)), text);
    check(0, "0s");
    check(999, "999ns");
    check(4_291_421, "4.291421ms");
    check(1_500, "1.5\u{b5}s");
    check(100_000_000, "100ms");
    check(60_000_000_000, "1m0s");
    check(2_000_000_000, "2s");
    check(60_500_000_000, "1m0.5s");
    check(3_600_000_000_000, "1h0m0s");
}

#[test]
fn sizes_read_as_go_programs_print_them() {
    for (bytes, text) in [
        (0, "0 B"),
        (9, "9 B"),
        (10, "10 B"),
        (999, "999 B"),
        (1000, "1.0 kB"),
        (4096, "4.1 kB"),
        (9949, "9.9 kB"),
        (9950, "10 kB"),
        (20_480, "20 kB"),
        (69632, "70 kB"),
        (16_801_792, "17 MB"),
        (u64::MAX, "18 EB"),
    ] {
        assert_eq!(human_bytes(bytes), text, "{bytes}");
    }
}
