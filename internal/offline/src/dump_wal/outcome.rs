//! An entry's outcome as text and as JSON.
use serde_json::{Value as Json, json};
use varve_state::replay::{Change, Status};

use super::listing::Effect;
use crate::go_text::go_quoted;

/// The keys that a line of text names.
const SHOWN_KEYS: usize = 20;

const fn status_name(status: Status) -> &'static str {
    match status {
        Status::Unknown => "unknown",
        Status::Applied => "applied",
        Status::Rejected => "rejected",
        Status::Uncommitted => "uncommitted",
        Status::Overwritten => "overwritten",
    }
}

const fn change_name(change: &Change) -> &'static str {
    match (change.is_v2, change.is_delete) {
        (false, false) => "put",
        (false, true) => "delete",
        (true, false) => "v2_put",
        (true, true) => "v2_delete",
    }
}

const fn branch_name(succeeded: bool) -> &'static str {
    if succeeded { "success" } else { "failure" }
}

impl Effect {
    fn detail_name(&self) -> &'static str {
        match self.outcome.status() {
            Status::Rejected => "error",
            _ => "reason",
        }
    }

    pub(super) fn text(&self) -> String {
        let outcome = &self.outcome;
        let mut words = vec![status_name(outcome.status()).to_owned()];
        words.extend(outcome.revision.map(|it| format!("revision={it}")));
        if !outcome.branches.is_empty() {
            let names: Vec<_> = outcome.branches.iter().map(|it| branch_name(*it)).collect();
            words.push(format!("branch={}", names.join(",")));
        }
        if let Some(detail) = &outcome.detail {
            words.push(format!(
                "{}={}",
                self.detail_name(),
                go_quoted(detail.as_bytes())
            ));
        }
        if let Some(guess) = outcome.guess {
            let (revision, changed) = (guess.revision, guess.has_changed_keys);
            words.push(format!("guess=(revision:{revision},changed:{changed})"));
        }
        if outcome.is_matched && outcome.status() != Status::Unknown {
            words.push("source=history".to_owned());
        }
        match self.changes.as_deref() {
            None if outcome.status() == Status::Applied => words.push("changes=unknown".to_owned()),
            None => {}
            Some(changes) => {
                words.push(format!("changes={}", changes.len()));
                let shown = changes.iter().take(SHOWN_KEYS);
                words.extend(shown.map(|it| format!("{}={}", change_name(it), go_quoted(&it.key))));
                words.extend((changes.len() > SHOWN_KEYS).then(|| "...".to_owned()));
            }
        }
        words.join(" ")
    }

    /// `bytes` encodes a key.
    pub(super) fn json(&self, bytes: fn(&[u8]) -> Json) -> Json {
        let outcome = &self.outcome;
        let change = |it: &Change| json!({"type": change_name(it), "key": bytes(&it.key)});
        let changes = self.changes.as_ref();
        let mut object = json!({
            "status": status_name(outcome.status()),
            "revision": outcome.revision,
            "changes": changes.map(|changes| changes.iter().map(change).collect::<Json>()),
        });
        if let [first, nested @ ..] = &outcome.branches[..] {
            object["branch"] = branch_name(*first).into();
            object["nested_branches"] = nested.iter().map(|it| branch_name(*it)).collect();
        }
        if let Some(detail) = &outcome.detail {
            object[self.detail_name()] = detail.as_str().into();
        }
        if let Some(guess) = outcome.guess {
            object["guess"] =
                json!({"revision": guess.revision, "changed": guess.has_changed_keys});
        }
        if matches!(outcome.status(), Status::Applied | Status::Rejected) {
            object["source"] = if outcome.is_matched {
                "history"
            } else {
                "replay"
            }
            .into();
        }
        object
    }
}
