use super::*;

#[test]
fn repeated_findings_are_merged_without_losing_a_fact() {
    let slow = |what: &str| Finding::bad(what, "slow").step("ssd");
    let findings = [
        slow("Member a: fsync"),
        Finding::note("Incomplete", "a"),
        slow("Member a: commit"),
        slow("Member b: fsync"),
        slow("Member b: fsync"),
        Finding::note("Member c: fsync", "slow").step("ssd"),
        Finding::note("Incomplete", "b"),
        Finding::bad("Member a is down", "refused").step("remove a"),
        Finding::bad("Member b is down", "refused").step("remove b"),
        Finding::good("One"),
        Finding::good("Two"),
    ];
    let groups = merge(&findings);
    let groups: Vec<_> = groups
        .iter()
        .map(|it| format!("{} | {}", it.summaries().join("; "), it.details.join("; ")))
        .collect();
    let expected = [
        "Members a, b: fsync; Member a: commit | slow",
        "Incomplete | a; b",
        "Member c: fsync | slow",
        "Member a is down | refused",
        "Member b is down | refused",
        "One | ",
        "Two | ",
    ];
    assert_eq!(groups, expected);
}
