use super::{is_ours, port_of};

#[test]
fn only_names_that_nobody_else_can_give_us_are_ours() {
    let names = ["etcd.example".to_owned()];
    for ours in [
        "localhost:2379",
        "127.0.0.1",
        "[::1]:2379",
        "a.localhost",
        "ETCD.example:1",
        "10.0.0.7:80",
    ] {
        assert!(is_ours(ours, &names), "{ours}");
    }
    for other in [
        "",
        "evil.example:2379",
        "localhost.evil.example",
        "127.0.0.1.evil.example",
        "[evil]",
    ] {
        assert!(!is_ours(other, &names), "{other}");
    }
}

#[test]
fn a_port_is_digits() {
    assert_eq!(
        ["a:1", "a", "[::1]", "[::1]:80"].map(port_of),
        ["1", "", "", "80"]
    );
}
