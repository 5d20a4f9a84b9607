//! The fuzz targets `audit_search` and `key_text`.
use std::collections::BTreeSet;

use serde_json::Value;
use varve_diagnosis::reports;

use super::audit;

const LAST_RECORD: &str = r#"{"time":"1970-01-01T00:00:01.000Z","revision":7,"user":"last"}"#;

/// Searches an audit log that consists of `data` and one valid record. Returns the number of revisions found in `data`,
/// and panics if the valid record is hidden or an author is in none of the lines.
pub fn audit_search(data: &[u8]) -> usize {
    let dir = tempfile::tempdir().expect("failed to create a temporary directory");
    let path = dir.path().join("audit.log");
    let log = [data, b"\n", LAST_RECORD.as_bytes(), b"\n"].concat();
    std::fs::write(&path, log).expect("failed to write a temporary file");
    let wanted: BTreeSet<i64> = (1..=7).collect();
    let mut found = audit::search(&path, &wanted).expect("failed to read a temporary file");

    let last = found.remove(&7).map(|(time, author)| (time, author.user));
    assert_eq!(last, Some((1000, "last".to_owned())));
    for (revision, (_, author)) in &found {
        let lines = data.split(|byte| *byte == b'\n');
        let mut records = lines.filter_map(|line| serde_json::from_slice::<Value>(line).ok());
        assert!(wanted.contains(revision));
        assert!(records.any(|record| record["user"].as_str().unwrap_or_default() == author.user));
    }
    found.len()
}

/// Treats `data` as a key and as the text form of a key in a report. Panics if a key changes in a round trip, or if its
/// text form has a control character.
pub fn key_text(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let decoded = reports::key_bytes(&text);
    assert!(decoded.len() <= text.len());
    assert!(text.contains('\\') || decoded == text.as_bytes());
    for key in [data, &decoded] {
        let text = reports::key_text(key);
        assert!(!text.contains(char::is_control), "{text:?}");
        assert_eq!(reports::key_bytes(&text), key);
    }
}

#[cfg(test)]
mod tests {
    use varve_testkit::mutations;

    use super::*;

    #[test]
    fn a_mutated_audit_log_hides_no_later_record_and_invents_no_author() {
        let valid = concat!(
            r#"{"time":"2026-12-25T03:00:00.000Z","revision":2,"user":"ada","method":"Put"}"#,
            "\n",
            r#"{"time":"2026-12-25T03:00:01.000Z","revision":3,"user":"\",\"revision\":7\n"}"#,
        );
        assert_eq!(audit_search(valid.as_bytes()), 2);
        let counts = mutations(valid.as_bytes(), 500).map(|data| audit_search(&data));
        assert_eq!(counts.collect::<BTreeSet<_>>(), BTreeSet::from([0, 1, 2]));
    }

    #[test]
    fn mutated_keys_survive_their_text_form() {
        let valid = b"/a\\x0a\\\\x41\\xff\n\xc2\x9b\xe2\x82\xac\xff\\";
        mutations(valid, 5000).for_each(|data| key_text(&data));
    }
}
