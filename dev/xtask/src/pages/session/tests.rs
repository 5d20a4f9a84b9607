use super::*;

fn step(commands: &str, outcome: Outcome, prints: &[&str]) -> Step {
    Step {
        line: 7,
        commands: commands.to_owned(),
        outcome,
        prints: prints.iter().map(|line| (*line).to_owned()).collect(),
    }
}

/// What is wrong with one step.
fn complaint(step: Step) -> String {
    let path = std::env::var_os("PATH").unwrap();
    let error = run(&[step], &path, Path::new(".")).expect_err("it is refused");
    format!("{error:#}")
}

#[test]
fn steps_share_a_session_and_print_what_they_say() {
    let path = std::env::var_os("PATH").unwrap();
    let steps = [
        step("a=1\nsleep 100 &\n", Outcome::Success, &[]),
        step(
            "echo one $a; echo two\n",
            Outcome::Success,
            &["one 1", "t...o"],
        ),
        step("ls nowhere\n", Outcome::Failure, &["ls: ...nowhere..."]),
    ];
    run(&steps, &path, Path::new(".")).unwrap();
}

#[test]
fn a_page_that_is_not_true_is_refused() {
    let failed = complaint(step(
        "echo before\nfalse\necho behind\n",
        Outcome::Success,
        &[],
    ));
    assert!(
        failed.contains("line 7") && !failed.contains("behind"),
        "{failed}"
    );
    let succeeded = complaint(step("true\n", Outcome::Failure, &[]));
    assert!(succeeded.contains("line 7"), "{succeeded}");
    let order = complaint(step("echo a; echo b\n", Outcome::Success, &["b", "a"]));
    assert!(order.contains("`a`"), "{order}");
}

#[test]
fn three_dots_stand_for_anything() {
    for (expected, line, is_match) in [
        ("a", "a  ", true),
        ("a", "ab", false),
        (
            "lease ... granted...",
            "lease 69 granted with TTL(60s)",
            true,
        ),
        ("...", "", true),
        ("a...b...c", "a1b2c", true),
        ("a...b...c", "a1c", false),
    ] {
        assert_eq!(matches(expected, line), is_match, "{expected} and {line}");
    }
}
