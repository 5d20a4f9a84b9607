//! A test must not report success without doing its work.
//!
//! These rules match rustfmt-formatted text, so they catch the usual ways of skipping rather than all of them. CI
//! also runs the default tests without prerequisites, where `varve_testkit` fails any test that lacks its `ignore`.

use std::path::Path;

use super::Breach;

/// Prefixes of the environment variables that locate prerequisites.
const PREREQUISITES: [&str; 8] = [
    "VARVE_ETCD",
    "VARVE_GOLDEN",
    "VARVE_RAFT_CORPORA",
    "VARVE_BBOLT",
    "VARVE_H2SPEC",
    "VARVE_PROMETHEUS",
    "VARVE_GRPC_CLIENTS",
    "VARVE_KUBERNETES",
];

pub(super) fn check(file: &str, text: &str) -> Vec<Breach> {
    if Path::new(file)
        .extension()
        .is_none_or(|extension| extension != "rs")
    {
        return Vec::new();
    }
    let is_test_file = file.contains("/tests/") || file.ends_with("/tests.rs");
    let lines: Vec<&str> = text.lines().collect();
    let mut breaches = Vec::new();
    // The indentation of the enclosing test function, and the first line of its current top-level statement.
    let mut test = None;
    let mut statement = "";
    for (index, line) in lines.iter().enumerate() {
        let code = line.trim_start();
        if code.is_empty() || code.starts_with("//") || code.starts_with('"') {
            continue;
        }
        let mut breach = |what: &str| breaches.push(Breach::new(file, index + 1, what));
        let indent = line.len() - code.len();
        if code == "#[test]" || code.starts_with("#[tokio::test") {
            test = Some(indent);
        } else if test == Some(indent) && code == "}" {
            test = None;
        } else if test == Some(indent)
            && code.starts_with("fn ")
            && code
                .split_once('(')
                .is_some_and(|(_, rest)| !rest.starts_with(')'))
        {
            // A property test, where `return` ends only one generated case.
            test = None;
        } else if test.is_some_and(|test| indent == test + 4) && !code.starts_with(['{', '}']) {
            statement = code;
        }

        let ignores = code.starts_with("#[ignore")
            || (code.starts_with("#[cfg_attr(") && code.contains(", ignore"));
        if ignores && !code.contains("ignore = \"needs ") {
            breach("ignore a test only for a prerequisite: #[ignore = \"needs ...\"]");
        }
        if test.is_some() && is_guard(statement) && returns_success(code) {
            breach(
                "this test can pass by returning early; fail instead, or mark it #[ignore = \"needs ...\"]",
            );
        }
        if is_test_file || test.is_some() {
            if code.contains("println!") && code.to_lowercase().contains("\"skip") {
                breach(
                    "a test must not skip work; move it to a test marked #[ignore = \"needs ...\"]",
                );
            }
            if is_optional_lookup(&lines[index..]) {
                breach("a prerequisite must not be optional; use varve_testkit::required_path");
            }
        }
    }
    breaches
}

/// Whether a statement is a conditional, as opposed to a loop or a closure.
fn is_guard(statement: &str) -> bool {
    ["if ", "match ", "let Some(", "let Ok("]
        .iter()
        .any(|start| statement.starts_with(start))
        || statement.contains("= match ")
}

fn returns_success(code: &str) -> bool {
    [
        "return;",
        "return,",
        "return }",
        "return Ok(())",
        "return skip",
    ]
    .iter()
    .any(|text| code.contains(text))
}

/// Whether the statement on the first line reads a prerequisite's variable and tolerates its absence.
fn is_optional_lookup(lines: &[&str]) -> bool {
    let first = lines[0];
    if !first.contains("env::var") || !PREREQUISITES.iter().any(|name| first.contains(name)) {
        return false;
    }
    let chained = lines[1..]
        .iter()
        .take_while(|line| line.trim_start().starts_with('.'));
    let mut statement = [&first].into_iter().chain(chained);
    !statement.any(|line| {
        [".expect(", ".unwrap()", ".ok_or"]
            .iter()
            .any(|call| line.contains(call))
    })
}

#[cfg(test)]
mod tests {
    fn breaches(attribute: &str, body: &str) -> usize {
        let body = body.replace('\n', "\n    ");
        let text = format!("#[test]\n{attribute}\nfn t() {{\n    {body}\n}}\n");
        super::check("a/src/b.rs", &text).len()
    }

    #[test]
    fn an_ignored_test_names_its_prerequisite() {
        assert_eq!(breaches("#[ignore]", "run();"), 1);
        assert_eq!(breaches("#[ignore = \"slow\"]", "run();"), 1);
        assert_eq!(breaches("#[ignore = \"needs etcd\"]", "run();"), 0);
        assert_eq!(breaches("#[cfg_attr(unix, ignore)]", "run();"), 1);
        let conditional = "#[cfg_attr(windows, ignore = \"needs Unix\")]";
        assert_eq!(breaches(conditional, "run();"), 0);
    }

    #[test]
    fn a_property_test_may_end_a_case_early() {
        let body = "if x == 0 { return Ok(()) }";
        let text = format!("#[test]\nfn t(x in any) {{\n    {body}\n}}\n");
        assert_eq!(super::check("a/src/b.rs", &text), []);
    }

    #[test]
    fn silent_skips_are_rejected() {
        for body in [
            "let Some(dir) = golden() else { return };",
            "if !is_root() {\n    return;\n}",
            "let group = match three() {\n    Ok(group) => group,\n    Err(_) => return,\n};",
            "eprintln!(\"Skipped: no etcd\");",
            "if let Some(etcd) = std::env::var_os(\"VARVE_ETCD37\") {\n    compare(etcd);\n}",
        ] {
            assert_eq!(breaches("", body), 1, "{body}");
        }
    }

    #[test]
    fn retry_loops_closures_and_required_variables_are_accepted() {
        for body in [
            "for _ in 0..3 {\n    if works() {\n        return;\n    }\n}\npanic!();",
            "let work = || {\n    let Ok(db) = open() else { return };\n};",
            "let etcd = std::env::var_os(\"VARVE_ETCD37\")\n    .expect(\"unset\");",
        ] {
            assert_eq!(breaches("", body), 0, "{body}");
        }
    }
}
