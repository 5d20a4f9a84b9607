use super::*;

#[test]
fn a_key_survives_its_text_form() {
    assert_eq!(key_text(b"/a\n\xff\\x41"), r"/a\x0a\xff\\x41");
    for key in (0..=u16::MAX).map(u16::to_be_bytes) {
        assert_eq!(key_bytes(&key_text(&key)), key);
    }
    assert_eq!(key_bytes(r"\xz1\"), br"\xz1\");
}
