use super::diff;

fn check(old: &str, new: &str, expected: &str) {
    let lines = diff(old.as_bytes(), new.as_bytes());
    let lines: Vec<String> = lines
        .iter()
        .map(|l| format!("{}{}", l.side.sign(), l.text))
        .collect();
    assert_eq!(lines.join("\n"), expected);
}

#[test]
fn only_what_differs_is_told() {
    check("a\nb\nc", "a\nB\nc", " a\n-b\n+B\n c");
    check("same", "same", "");
    check("", "<b>", "+&#60;b&#62;");
    let (old, new) = ("1\n2\n3\n4\n5\n6\n7\n8\n9", "0\n2\n3\n4\n5\n6\n7\n8\n0");
    check(old, new, "-1\n+0\n 2\n 3\n~\n 7\n 8\n-9\n+0");
}

#[test]
fn json_is_compared_by_its_parts() {
    let change = " {\n-  \"a\": 1,\n+  \"a\": 2,\n   \"b\": 3\n }";
    check(
        "{\"a\":1,\"b\":3}",
        "{\"a\":2,\"b\":3}",
        &change.replace('"', "&#34;"),
    );
}

#[test]
fn a_change_of_everything_is_cut() {
    let (old, new) = ("a\n".repeat(5000), "b\n".repeat(5000));
    assert!(diff(old.as_bytes(), new.as_bytes()).len() <= 201);
}
