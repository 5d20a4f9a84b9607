use super::*;

#[test]
fn a_saved_plan_has_only_known_fields_and_members() {
    let parse = |rest: &str| {
        let json = format!(r#"{{"settings":{{"size":1}},{rest}}}"#);
        Plan::parse(json.as_bytes()).map_err(|error| error.to_string())
    };
    let add = r#"{"Add":{"member":"b","via":"a","learner":true,"reuse_address":false}}"#;
    let twice = parse(&format!(r#""steps":[{add},{add}]"#)).unwrap_err();
    assert_eq!(twice, "step 2 creates b, which exists");
    let promote = r#"{"Promote":{"member":"b"}}"#;
    parse(&format!(r#""steps":[{add},{promote}]"#)).unwrap();
    let error = parse(&format!(r#""steps":[{promote},{add}]"#)).unwrap_err();
    assert!(error.starts_with("step 1 names b"), "{error}");
    let error = parse(r#""steps":[],"x":1"#).unwrap_err();
    assert!(error.contains("unknown field"), "{error}");
    for step in [
        r#"{"Start":{"members":[]}}"#,
        r#"{"Twin":{"of":"a","members":[]}}"#,
        r#"{"Damage":{"harms":[]}}"#,
        r#"{"Damage":{"harms":[["a",{"FlipValue":250}]]}}"#,
        r#"{"Soak":{"seed":0,"seconds":1}}"#,
    ] {
        let error = parse(&format!(r#""steps":[{step}]"#)).unwrap_err();
        assert_eq!(error, "step 1 is invalid");
    }
}
