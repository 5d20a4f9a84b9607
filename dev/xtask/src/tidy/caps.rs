//! The pages that everyone reads must not grow: a commit that adds a sentence to one removes another.

use super::Breach;

/// The most words of visible prose that each page may have.
pub(super) const CAPS: [(&str, usize); 7] = [
    ("README.md", 1225),
    ("docs/guide/src/introduction.md", 218),
    ("docs/guide/src/first-steps.md", 403),
    ("docs/guide/src/from-etcd.md", 449),
    ("docs/guide/src/embedding.md", 1473),
    ("docs/guide/src/backup.md", 1189),
    ("docs/guide/src/trouble.md", 1439),
];

pub(super) fn check(file: &str, text: &str, cap: usize) -> Option<Breach> {
    let words = prose_words(text);
    let advice = "shorten it, or move details to a reference page";
    (words > cap).then(|| {
        Breach::new(
            file,
            0,
            format!("{words} words of prose, but at most {cap} are allowed; {advice}"),
        )
    })
}

/// Counts the words outside of code blocks and comments. A link's target has no spaces, so it adds none.
fn prose_words(text: &str) -> usize {
    let (mut is_code, mut is_comment, mut words) = (false, false, 0);
    for line in text.lines() {
        if !is_comment && line.trim_start().starts_with("```") {
            is_code = !is_code;
        } else if !is_code {
            let mut rest = Some(line);
            while let Some(text) = rest {
                let split = text.split_once(if is_comment { "-->" } else { "<!--" });
                if !is_comment {
                    let visible = split.map_or(text, |(before, _)| before).split_whitespace();
                    words += visible
                        .filter(|word| word.contains(char::is_alphanumeric))
                        .count();
                }
                is_comment ^= split.is_some();
                rest = split.map(|(_, after)| after);
            }
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_visible_prose_counts_toward_the_cap() {
        let page = "# One\n| [two](a.md) | three |\n|---|---|\n```sh\nno <!--\n```\n\
                    four <!-- no\n```\nno\n--> five <!-- no --> six\n";
        assert_eq!(check("page.md", page, 6), None);
        assert!(
            check("page.md", page, 5)
                .unwrap()
                .what
                .starts_with("6 words")
        );
    }
}
