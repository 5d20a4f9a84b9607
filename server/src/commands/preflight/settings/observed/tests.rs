use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use super::flags;

#[test]
fn the_last_value_wins_in_every_spelling_and_after_any_arguments() {
    let flag = ("--?(experimental-)?", "[a-c]", "([^-].{0,8})?", 0..3);
    let lines = (vec("[-=a]{0,4}|.*", 1..5), vec(flag, 1..8));
    let outcome = TestRunner::deterministic().run(&lines, |(mut line, given)| {
        let mut expected: BTreeMap<_, _> = flags(&line);
        for (prefix, name, mut value, form) in given {
            match form {
                0 => line.push(format!("{prefix}{name}={value}")),
                1 => line.extend([format!("{prefix}{name}"), value.clone()]),
                _ => {
                    line.push(format!("{prefix}{name}"));
                    value = true.to_string();
                }
            }
            expected.insert(name, value);
        }
        prop_assert_eq!(flags(&line), expected);
        Ok(())
    });
    outcome.unwrap();
}
