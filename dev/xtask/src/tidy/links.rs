//! Links of Markdown pages lead somewhere: to a file or directory of the repository, and to a heading where one is named.
//!
//! The guide is also read as a book, which has its own pages alone: its links stay among them, and `SUMMARY.md` names each.
//! Pictures are left out, since tests make them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};

use super::Breach;

const BOOK: &str = "docs/guide/src/";
const SUMMARY: &str = "docs/guide/src/SUMMARY.md";

/// `files` are those of the repository.
pub(super) fn check(root: &Path, files: &[String]) -> Result<Vec<Breach>> {
    let mut pages = BTreeMap::new();
    for file in files.iter().filter(|file| is_page(file)) {
        let text = fs::read_to_string(root.join(file));
        pages.insert(
            file.as_str(),
            text.with_context(|| format!("cannot read {file}"))?,
        );
    }
    let is_there = |path: &str| {
        let directory = format!("{path}/");
        files
            .iter()
            .any(|file| file == path || file.starts_with(&directory))
    };
    Ok(check_pages(&pages, is_there))
}

fn is_page(file: &str) -> bool {
    Path::new(file)
        .extension()
        .is_some_and(|extension| extension == "md")
}

fn check_pages(pages: &BTreeMap<&str, String>, is_there: impl Fn(&str) -> bool) -> Vec<Breach> {
    let mut breaches = Vec::new();
    let mut listed = Vec::new();
    for (&page, text) in pages {
        for (line, link) in links(text) {
            let mut breach = |what: String| breaches.push(Breach::new(page, line, what));
            let (path, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = resolve(page, path);
            if !is_there(&target) {
                breach(format!("there is no {link}"));
            } else if page.starts_with(BOOK) && !target.starts_with(BOOK) {
                breach(format!("{link} is not in the book; name it without a link"));
            } else if !heading.is_empty()
                && pages
                    .get(&*target)
                    .is_some_and(|text| !headings(text).any(|found| found == heading))
            {
                breach(format!("{target} has no heading #{heading}"));
            }
            if page == SUMMARY {
                listed.push(target);
            }
        }
    }
    for &page in pages
        .keys()
        .filter(|page| page.starts_with(BOOK) && **page != SUMMARY)
    {
        if !listed.iter().any(|listed| listed == page) {
            breaches.push(Breach::new(
                page,
                0,
                format!("{SUMMARY} does not name this page"),
            ));
        }
    }
    breaches
}

/// The repository's path of a link on a page.
fn resolve(page: &str, link: &str) -> String {
    if link.is_empty() {
        return page.to_owned();
    }
    let mut path = PathBuf::from(page);
    path.pop();
    for part in Path::new(link).components() {
        match part {
            Component::ParentDir => {
                path.pop();
            }
            Component::Normal(name) => path.push(name),
            _ => {}
        }
    }
    path.display().to_string()
}

/// Links into the repository outside of code, with their lines.
fn links(text: &str) -> impl Iterator<Item = (usize, &str)> {
    prose(text).flat_map(|(number, line)| {
        // Every second part stands between backticks.
        let plain = line.split('`').step_by(2);
        let targets = plain.flat_map(|part| part.split("](").skip(1));
        let targets = targets.filter_map(|rest| rest.split_once(')').map(|(target, _)| target));
        targets
            .filter(|target| !target.contains("://") && !is_picture(target))
            .map(move |target| (number, target))
    })
}

fn is_picture(target: &str) -> bool {
    let extension = Path::new(target).extension();
    extension.is_some_and(|extension| extension == "png")
}

/// Lines outside of fenced blocks.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let fence = line.trim_start().starts_with("```");
        is_code ^= fence;
        !is_code && !fence
    })
}

/// What headings are called in links.
fn headings(text: &str) -> impl Iterator<Item = String> {
    prose(text).filter_map(|(_, line)| {
        let heading = line.trim_start_matches('#');
        (heading.len() < line.len()).then(|| {
            let letters = heading.trim().chars().filter_map(|letter| match letter {
                ' ' => Some('-'),
                '-' | '_' => Some(letter),
                _ => letter
                    .is_alphanumeric()
                    .then(|| letter.to_ascii_lowercase()),
            });
            letters.collect()
        })
    })
}

#[cfg(test)]
mod tests;
