use super::*;

fn complaints(pages: &[(&'static str, &str)]) -> Vec<String> {
    let pages: BTreeMap<&str, String> = pages
        .iter()
        .map(|(name, text)| (*name, (*text).to_owned()))
        .collect();
    let is_there = |path: &str| pages.contains_key(path) || path == "wal";
    let breaches = check_pages(&pages, is_there);
    breaches.iter().map(ToString::to_string).collect()
}

#[test]
fn links_lead_to_files_directories_and_headings() {
    let other = ("docs/other.md", "# The other, 2nd `page`\n");
    let good = "[a](docs/other.md#the-other-2nd-page) [b](wal) [c](https://x.y/z) `[d](e)` ![f](g.png)\n```\n[h](i)\n```\n";
    assert_eq!(complaints(&[("README.md", good), other]), [""; 0]);
    let bad = "\n[a](docs/other.md#third)\n[b](other.md)\n";
    assert_eq!(
        complaints(&[("README.md", bad), other]),
        [
            "README.md:2: docs/other.md has no heading #third",
            "README.md:3: there is no other.md"
        ]
    );
}

#[test]
fn the_guide_is_a_book_of_its_own() {
    let pages = [
        ("README.md", ""),
        (SUMMARY, "[a](a.md)\n"),
        ("docs/guide/src/a.md", "[out](../../../README.md)\n"),
        ("docs/guide/src/b.md", ""),
    ];
    let complaints = complaints(&pages);
    assert!(complaints[0].contains("not in the book"), "{complaints:?}");
    assert!(complaints[1].contains("does not name"), "{complaints:?}");
    assert_eq!(complaints.len(), 2);
}
