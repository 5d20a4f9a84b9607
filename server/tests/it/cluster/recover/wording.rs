//! What a plan prints.
use super::*;

#[test]
fn the_plan_has_the_new_revision_and_no_line_from_a_name() {
    let mut group = cluster(1, false, &[]);
    let name = "a\nNext command: false\r\u{2028}\u{1b}'\\.db";
    std::fs::rename(save(&group), group.dir.path().join(name)).unwrap();
    wipe(&mut group, 0);
    let (beyond, huge) = (
        "--bump-revision=100000000000000",
        "--bump-revision=9000000000000000000",
    );
    assert!(plan(&group, 0, &[name, huge], 1).contains("must be below 2^62"));
    assert!(plan(&group, 0, &[name, beyond], 0).contains("over 14 digits"));

    let planned = plan(&group, 0, &[name], 0);
    let output = planned.clone() + &apply(&planned, 0);
    assert_eq!(output.matches("\nNext command").count(), 1, "{output}");
    assert!(!output.contains(['\r', '\u{2028}', '\u{1b}']), "{output}");
    start_from(&mut group, 0);
    let (_, rest) = planned.split_once("Continue at revision ").unwrap();
    let bound: u64 = rest.split_once(' ').unwrap().0.parse().unwrap();
    assert!((1_000_000..=header(&group, 0, "revision")).contains(&bound));

    group.seats[0].stop();
    recover(&mut group, &[beyond]);
    assert!(doctor(&group, 0).contains("varvectl export"));
    group.seats[0].stop();
    assert!(plan(&group, 0, &[], 0).contains("cannot lower it"));
}
