use proptest::collection::vec;
use proptest::prelude::*;

use super::{Side, changed_lines};

fn one_side(changes: &[(Side, &str)], side: Side) -> Vec<String> {
    let kept = changes
        .iter()
        .filter(|(of, _)| [Side::Both, side].contains(of));
    kept.map(|(_, line)| (*line).to_owned()).collect()
}

proptest! {
    /// With enough equal lines around them, the changes are both texts.
    #[test]
    fn changes_with_all_their_context_are_both_texts(
        old in vec("[a-d]", 0..30),
        new in vec("[a-d]", 0..30),
    ) {
        let text = |lines: &[String]| lines.iter().flat_map(|line| [line, "\n"]).collect::<String>();
        let (before, after) = (text(&old), text(&new));
        let changes = changed_lines(&before, &after, 100);
        if old == new {
            prop_assert!(changes.is_empty());
        } else {
            prop_assert_eq!(one_side(&changes, Side::Old), old);
            prop_assert_eq!(one_side(&changes, Side::New), new);
        }
    }

    /// Without any, each line that is told is on one side, and changes that touch are not apart.
    #[test]
    fn without_context_only_differences_are_told(
        old in vec("[a-d]", 0..30),
        new in vec("[a-d]", 0..30),
    ) {
        let (before, after) = (old.join("\n"), new.join("\n"));
        let changes = changed_lines(&before, &after, 0);
        prop_assert!(changes.iter().all(|(side, _)| *side != Side::Both));
        let ends = [changes.first(), changes.last()];
        prop_assert!(ends.iter().flatten().all(|(side, _)| *side != Side::Gap));
        let all = changed_lines(&before, &after, 100);
        let count = |all: &[(Side, &str)], side| all.iter().filter(|(of, _)| *of == side).count();
        for side in [Side::Old, Side::New] {
            prop_assert_eq!(count(&changes, side), count(&all, side));
        }
    }
}
