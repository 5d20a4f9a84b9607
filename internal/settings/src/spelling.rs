//! Recognizes a mistyped name.

/// The name in lower case, without separators.
pub fn letters(name: &str) -> String {
    let kept = name.chars().filter(char::is_ascii_alphanumeric);
    kept.map(|letter| letter.to_ascii_lowercase()).collect()
}

/// The number of typos that turn `name` into `typed`, if there are at most two in a long name, or one in a short name.
pub fn typos(typed: &str, name: &str) -> Option<usize> {
    let limit = if name.len() < 12 { 1 } else { 2 };
    (0..=limit).find(|edits| is_within(typed.as_bytes(), name.as_bytes(), *edits))
}

/// An edit inserts, deletes or replaces a letter, or swaps two adjacent ones.
pub(crate) fn is_within(a: &[u8], b: &[u8], edits: usize) -> bool {
    if a.len().abs_diff(b.len()) > edits {
        return false;
    }
    let ([x, after_x @ ..], [y, after_y @ ..]) = (a, b) else {
        return true;
    };
    if x == y {
        return is_within(after_x, after_y, edits);
    }
    let Some(left) = edits.checked_sub(1) else {
        return false;
    };
    let swapped = after_x.strip_prefix(&[*y]).zip(after_y.strip_prefix(&[*x]));
    [(after_x, b), (a, after_y), (after_x, after_y)]
        .into_iter()
        .chain(swapped)
        .any(|(a, b)| is_within(a, b, left))
}
