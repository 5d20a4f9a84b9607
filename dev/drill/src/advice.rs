//! Extracts the steps that an operator would take from a fatal log record.

use std::path::PathBuf;

use serde_json::Value;

/// Returns the `error` and `advice` fields of the last record in `log`, if it has an error.
pub(crate) fn fatal_message(log: &str) -> Option<String> {
    let record: Value = serde_json::from_str(log.lines().next_back()?).ok()?;
    let (error, advice) = (record["error"].as_str()?, record["advice"].as_str());
    Some(advice.map_or_else(|| error.to_owned(), |advice| format!("{error}. {advice}")))
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Advice {
    /// Paths from "move PATH aside".
    pub(crate) move_aside: Vec<PathBuf>,
    /// The message recommends `member add`.
    pub(crate) replace: bool,
    pub(crate) force: bool,
    /// Complete `varve` and `varveutl` commands, in order. They can contain placeholders such as `DATA_DIR`.
    pub(crate) commands: Vec<Vec<String>>,
}

impl Advice {
    pub(crate) fn parse(message: &str) -> Self {
        let words: Vec<_> = message.split_whitespace().collect();
        let mut advice = Self {
            replace: message.contains("member add"),
            force: message.contains("--force-new-cluster"),
            ..Self::default()
        };
        for (index, word) in words.iter().enumerate() {
            let rest = &words[index..];
            match bare(word).to_lowercase().as_str() {
                "move" => {
                    if let Some(end) = rest.iter().take(8).position(|word| bare(word) == "aside") {
                        let paths = rest[..end]
                            .iter()
                            .map(|word| bare(word))
                            .filter(|word| is_path(word));
                        advice.move_aside.extend(paths.map(PathBuf::from));
                    }
                }
                "varve" | "varveutl" => advice.commands.extend(command(rest)),
                _ => {}
            }
        }
        advice
    }
}

fn bare(word: &str) -> &str {
    word.trim_start_matches(['`', '('])
        .trim_end_matches(['`', ')', '.', ',', ';', ':'])
}

fn is_path(word: &str) -> bool {
    word.starts_with('/') || word.contains("_DIR")
}

/// A command ends at punctuation, or at a word that is neither a flag, a flag's value nor a path. A mention without
/// any of those is not a command.
fn command(words: &[&str]) -> Option<Vec<String>> {
    let (mut command, mut has_arguments) = (Vec::<&str>::new(), false);
    for word in words {
        let is_value = command.last().is_some_and(|flag| {
            flag.starts_with("--")
                && !flag.contains('=')
                && !["--mark-compacted", "--skip-hash-check"].contains(flag)
        });
        let is_argument =
            is_value || word.starts_with("--") || is_path(word) || bare(word).contains('.');
        if !is_argument && (has_arguments || command.len() > 2) {
            break;
        }
        has_arguments |= is_argument;
        command.push(bare(word));
        if !word.ends_with(bare(word)) {
            break;
        }
    }
    shlex::split(&command.join(" ")).filter(|_| has_arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_final_record_with_an_error_is_a_fatal_message() {
        let record = r#"{"level":"fatal","error":"broken","advice":"fix it"}"#;
        assert_eq!(fatal_message(record).unwrap(), "broken. fix it");
        assert_eq!(
            fatal_message(&format!("{record}\nthread 'main' panicked")),
            None
        );
        assert_eq!(fatal_message(r#"{"level":"info"}"#), None);
    }

    #[test]
    fn commands_are_separated_from_prose() {
        let advice = Advice::parse(
            "Move /d/wal and /d/snap aside, or use varveutl salvage. First run: varve convert --to btree DATA_DIR. \
             Then run `varveutl snapshot restore /d/db --data-dir NEW_DIR --mark-compacted` and restart.",
        );
        let commands: Vec<_> = advice
            .commands
            .iter()
            .map(|words| words.join(" "))
            .collect();
        let restore = "varveutl snapshot restore /d/db --data-dir NEW_DIR --mark-compacted";
        assert_eq!(commands, ["varve convert --to btree DATA_DIR", restore]);
        assert_eq!(advice.move_aside, ["/d/wal", "/d/snap"].map(PathBuf::from));
        assert!(!advice.replace && !advice.force);
    }
}
