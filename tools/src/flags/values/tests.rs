use super::*;

#[test]
fn what_is_wrong_with_a_number_is_said_as_go_says_it() {
    assert_eq!(lease_id("694da2a38f42300e"), Ok(0x694d_a2a3_8f42_300e));
    assert_eq!(
        lease_id("zz").unwrap_err(),
        r#"strconv.ParseInt: parsing "zz": invalid syntax"#
    );
    assert_eq!(
        member_id("12345678901234567").unwrap_err(),
        r#"strconv.ParseUint: parsing "12345678901234567": value out of range"#
    );
    assert_eq!(int("-3"), Ok(-3));
    assert_eq!(boolean("T"), Ok(true));
    assert!(boolean("yes").is_err());
}
