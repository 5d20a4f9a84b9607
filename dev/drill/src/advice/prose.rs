//! Guesses the steps from the words of 0.4 and earlier, which log no codes.

use std::path::PathBuf;

use super::Advice;

const DATABASE: &str = "Database corruption";
const WAL: &str = "WAL corruption";
const REPLACEMENT: &str = "Replace a failed member";
const RECOVERY: &str = "Recover a cluster";
const QUORUM_LOSS: &str = "Recovering from quorum loss";
const DIFFERENT_DATA: &str = "Members have different data";
/// The guide's step for a cluster without an intact member.
const RESTORE_DATABASE: &str = "varveutl snapshot restore DATA_DIR --skip-hash-check --bump-revision 1000000000 --mark-compacted";

impl Advice {
    pub(super) fn parse(message: &str) -> Self {
        let names = |runbook: &str| message.contains(&format!("See '{runbook}'"));
        // These runbooks end with a new cluster from the best data that is left.
        let starts_over = [RECOVERY, QUORUM_LOSS, REPLACEMENT, DIFFERENT_DATA]
            .into_iter()
            .any(names);
        let (prose, command) = message
            .split_once("Next command: ")
            .or_else(|| message.split_once("Next command, only if no other members can form a quorum or have later writes: "))
            .unwrap_or((message, ""));
        let words: Vec<_> = prose.split_whitespace().collect();
        let mut advice = Self {
            replace: message.contains("start it with --join") || names(REPLACEMENT),
            start_empty: message.contains("start it empty"),
            stop_old: message.contains("stop the old members"),
            force: message.contains("--force-new-cluster") || starts_over,
            bootstrap: message.contains("once with --auto-rejoin=false"),
            backup: starts_over || names(DATABASE) || message.contains("repeat the restore"),
            salvage: [DATABASE, WAL, DIFFERENT_DATA].into_iter().any(names),
            timeline: message
                .split_once("this member's data (")
                .filter(|_| message.contains("--timeline NAME"))
                .and_then(|(_, list)| Some(list.split_once(':')?.0.to_owned())),
            recover: command
                .contains("varve recover")
                .then(|| command.to_owned()),
            ..Self::default()
        };
        for (index, word) in words.iter().enumerate() {
            let rest = &words[index..];
            if bare(word).eq_ignore_ascii_case("move")
                && let Some(end) = rest.iter().take(8).position(|word| bare(word) == "aside")
            {
                let paths = rest[..end].iter().map(|word| bare(word));
                advice.move_aside.extend(
                    paths
                        .filter(|word| word.starts_with('/'))
                        .map(PathBuf::from),
                );
            }
        }
        let command = if starts_over || message.contains("prints the --to-index to add") {
            RESTORE_DATABASE
        } else {
            command
        };
        if command.starts_with("varveutl repair ") {
            advice.repair = true;
        } else if command.starts_with("varveutl ") {
            advice.commands.extend(shlex::split(command));
        }
        advice
    }
}

fn bare(word: &str) -> &str {
    word.trim_start_matches(['`', '('])
        .trim_end_matches(['`', ')', '.', ',', ';', ':'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_separated_from_prose() {
        let advice = Advice::parse(
            "Move /d/wal and /d/snap aside. See 'WAL corruption' in the guide. Next command: varveutl snapshot restore '/d d'",
        );
        assert_eq!(
            advice.commands,
            [["varveutl", "snapshot", "restore", "/d d"]]
        );
        assert_eq!(advice.move_aside, ["/d/wal", "/d/snap"].map(PathBuf::from));
        assert!(advice.salvage && !advice.replace && !advice.force && !advice.backup);
        let advice = Advice::parse("no quorum. See 'Recovering from quorum loss' in the guide");
        assert!(advice.force && advice.backup && advice.commands.len() == 1);
        assert_eq!(advice.recover, None);
        let advice = Advice::parse(
            "run varve recover. See 'Recover a cluster' in the guide. Next command: cd /d && varve recover --name=a",
        );
        assert_eq!(advice.recover.unwrap(), "cd /d && varve recover --name=a");
        let advice = Advice::parse(
            "no source for the database. Next command: varveutl repair --data-dir /d",
        );
        assert!(advice.repair && advice.commands.is_empty());
    }
}
