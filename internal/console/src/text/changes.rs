//! Which lines two texts do not share.
use imara_diff::{Algorithm, Diff, InternedInput, Token};

/// Which of two texts has a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Both have it.
    Both,
    /// Only the old one.
    Old,
    /// Only the new one.
    New,
    /// Lines of both are left out here.
    Gap,
}

/// The lines that differ, each with up to `context` equal ones before and behind it, without their ends. Empty for equal texts.
///
/// ```
/// use varve_console::{Side, changed_lines};
///
/// let changes = changed_lines("a\nb\nc", "a\nb\nC", 1);
/// assert_eq!(changes, [(Side::Both, "b"), (Side::Old, "c"), (Side::New, "C")]);
/// ```
#[must_use]
pub fn changed_lines<'t>(old: &'t str, new: &'t str, context: usize) -> Vec<(Side, &'t str)> {
    let input = InternedInput::new(old, new);
    let mut diff = Diff::compute(Algorithm::Histogram, &input);
    diff.postprocess_lines(&input);
    let mut found = Vec::new();
    let tell = |found: &mut Vec<_>, side, lines: &[Token]| {
        let text = |line: &Token| input.interner[*line].trim_end_matches('\n');
        found.extend(lines.iter().map(|line| (side, text(line))));
    };
    // Old lines before this one are told, or left out.
    let mut done = 0;
    let mut hunks = diff.hunks().peekable();
    while let Some(hunk) = hunks.next() {
        let [start, end] = [hunk.before.start, hunk.before.end].map(|line| line as usize);
        let before = start.saturating_sub(context).max(done);
        if before > done && !found.is_empty() {
            found.push((Side::Gap, ""));
        }
        let next = hunks.peek().map(|next| next.before.start as usize);
        done = (end + context).min(next.unwrap_or(input.before.len()));
        tell(&mut found, Side::Both, &input.before[before..start]);
        tell(&mut found, Side::Old, &input.before[start..end]);
        let added = hunk.after.start as usize..hunk.after.end as usize;
        tell(&mut found, Side::New, &input.after[added]);
        tell(&mut found, Side::Both, &input.before[end..done]);
    }
    found
}

#[cfg(test)]
mod tests;
