use super::is_ours;

#[test]
fn only_pages_of_ours_come_after_signing_in() {
    for ours in ["keys", "keys?prefix=a/b:c", "key?key=http://x"] {
        assert!(is_ours(ours), "{ours}");
    }
    for other in [
        "",
        "//evil.example",
        "/etc",
        "https://evil.example",
        "javascript:alert(1)",
        "a\\b",
        "../x",
    ] {
        assert!(!is_ours(other), "{other}");
    }
}
