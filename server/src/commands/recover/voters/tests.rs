use super::*;
use crate::config::{Environment, Parsed};

fn url(port: &str) -> String {
    format!("http://127.0.0.1:{port}")
}

/// `a1` is the voter `a` on port 1, `A1` a learner, and `_1` a voter that has never started.
fn members(list: &str) -> Vec<Member> {
    let member = |(word, id): (&str, u64)| Member {
        id,
        name: word[..1].to_lowercase().replace('_', ""),
        is_learner: word.starts_with(char::is_uppercase),
        peer_urls: vec![url(&word[1..])],
        ..Member::default()
    };
    list.split_whitespace().zip(1..).map(member).collect()
}

fn listing(list: &str) -> String {
    let entry = |it: &Member| format!("{}={}", it.name, it.peer_urls[0]);
    let entries: Vec<_> = members(list).iter().map(entry).collect();
    entries.join(",")
}

/// Decides for the member `a1`. Without `settings`, it has `--join`.
fn decide(choice: Choice, settings: &str, old: &str) -> Result<Voters, String> {
    let flags = [
        "--name=a".to_owned(),
        format!("--initial-advertise-peer-urls={}", url("1")),
        match settings {
            "" => format!("--join={}", url("99")),
            _ => format!("--initial-cluster={}", listing(settings)),
        },
    ];
    let Parsed::Run(run) = Config::parse(&flags, &Environment::default()).unwrap() else {
        panic!("{flags:?}");
    };
    let old = members(old);
    let own = old.iter().find(|it| it.peer_urls == [url("1")]);
    Voters::decide(choice, &run.config, &old, own)
}

#[test]
fn the_data_decides_and_the_plan_names_every_disagreement() {
    use Choice::{Alone, Data, Settings};
    for (choice, settings, old, expected, note) in [
        (Data, "a1 b2 c3", "a1 b2 c3 D4", "a1 b2 c3", ""),
        (Data, "a1 b2 d4", "a1 b2 D4", "a1 b2", ""),
        (Data, "", "a1 b2 c3", "a1 b2 c3", ""),
        (Data, "a1 b2", "a1 _2", "a1 b2", ""),
        (Data, "a1", "x1", "a1", ""),
        (Data, "a1 b2", "", "a1 b2", ""),
        (Data, "a1 b2 c3", "A1 b2 c3", "a1", ""),
        (Alone, "a1 b2", "a1 b2 c3", "a1", ""),
        (
            Data,
            "a1 b2 c3",
            "a1 c3 d4",
            "a1 c3 d4",
            "--configured-voters",
        ),
        (
            Data,
            "a1 b2 c3",
            "a1 b5 c6",
            "a1 b5 c6",
            "--configured-voters",
        ),
        (Data, "a1", "a1 b2 c3", "a1 b2 c3", "--configured-voters"),
        (Data, "a1", "a1 _2", "a1", "has never started"),
        (Data, "a1 b2 c3", "a7 b2 c3", "a1 b2 c3", "does not listen"),
        (
            Data,
            "a1 b2 c3",
            "a7 b8 c9",
            "a1 b2 c3",
            "from the settings",
        ),
        (Data, "", "b2 c3", "a1", "from the settings"),
        (
            Settings,
            "a1 b2 c3",
            "c3 d4",
            "a1 b2 c3",
            "from the settings",
        ),
    ] {
        let voters = decide(choice, settings, old).unwrap();
        let what = format!("{settings} / {old}: {voters:?}");
        assert_eq!(voters.list.to_string(), listing(expected), "{what}");
        let mut notes = voters.notes;
        let needs_others = notes.pop_if(|it| it.contains("add --alone")).is_some();
        assert_eq!(needs_others, voters.list.len() > 1, "{what}");
        assert_eq!(notes.len(), usize::from(!note.is_empty()), "{what}");
        assert!(notes.concat().contains(note), "{what}");
    }
    assert_eq!(decide(Data, "", "a1 a2 a3").unwrap().list.len(), 3);
    let removed = decide(Data, "a1 b2 c3", "b2 c3 d4").unwrap_err();
    for part in [&listing("a1 b2 c3"), &listing("b2 c3 d4"), "--alone"] {
        assert!(removed.contains(part), "{removed}");
    }
}

#[test]
fn only_old_voters_that_can_serve_without_this_member_get_a_warning() {
    for (settings, old, can_fork) in [
        ("a1 b2 c3", "a1 b2 c3", false),
        ("a1 b2 c3", "a1", false),
        ("a1", "a1 b2", false),
        ("a1", "a1 b2 c3", true),
        ("a1", "A1 b2", true),
        ("a1 b2 d4", "a1 b2 c3", true),
        ("a1 b2 c3 d4 e5", "a1 b2 c3", true),
    ] {
        let warning = decide(Choice::Settings, settings, old)
            .unwrap()
            .fork_warning;
        assert_eq!(warning.is_some(), can_fork, "{settings} / {old}");
        assert!(!warning.unwrap_or_default().contains(&url("1")));
    }
}
