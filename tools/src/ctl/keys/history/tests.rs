use super::*;

fn pair(value: &[u8]) -> KeyValue {
    KeyValue {
        value: value.to_vec().into(),
        ..KeyValue::default()
    }
}

#[test]
fn only_lines_that_changed_and_their_neighbours_are_shown() {
    let (old, new) = (pair(b"a\nb\nc\nd\ne"), pair(b"a\nb\nc\nD\ne"));
    assert_eq!(changes(Some(&old), &new, false), "  c\n- d\n+ D\n  e\n");
    assert_eq!(changes(None, &pair(b"x"), false), "+ x\n");
    assert_eq!(changes(Some(&old), &old, false), "  (value unchanged)\n");
    assert_eq!(changes(None, &pair(b"x"), true), "\x1b[32m+ x\x1b[0m\n");
}

#[test]
fn what_is_no_text_is_quoted() {
    assert_eq!(
        changes(None, &pair(b"\x00\xff"), false),
        "+ \"\\x00\\xff\"\n"
    );
}
