use super::*;
use crate::known;

#[test]
fn every_known_name_belongs_to_one_table() {
    let command = Flags::command();
    let mut honoured: Vec<String> = Vec::new();
    for arg in command.get_arguments() {
        honoured.extend(arg.get_long().map(str::to_owned));
        honoured.extend(
            arg.get_all_aliases()
                .unwrap_or_default()
                .iter()
                .map(|a| (*a).to_owned()),
        );
    }
    let mut all: Vec<&str> = honoured.iter().map(String::as_str).collect();
    all.extend(known::UNSUPPORTED.iter().map(|u| u.name));
    all.extend(known::IGNORED);
    let count = all.len();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), count);
}

#[test]
fn every_default_is_valid() {
    for setting in &*DECLARATIONS {
        if let Some(default) = setting.default {
            assert_eq!(
                Flags::default().set(&setting.name, default),
                Ok(()),
                "{}",
                setting.name
            );
        }
    }
}

/// A new setting that accepts an empty value must declare `empty_is_a_value`, or be added here.
#[test]
fn a_rollback_omits_an_empty_value_only_if_it_acts_as_the_default() {
    let is_omitted = |name: &str| {
        let mut flags = Flags::default();
        flags.set(name, "").is_ok() && flags.etcd_command_line(&[]).flags.is_empty()
    };
    let omitted: Vec<_> = DECLARATIONS
        .iter()
        .filter(|it| !it.is_varve_only && it.default.is_some() && it.value_name != "URLS")
        .map(|it| &*it.name)
        .filter(|name| is_omitted(name))
        .collect();
    assert_eq!(
        omitted,
        [
            "backend-bbolt-freelist-type",
            // The server then ignores the retention.
            "auto-compaction-mode",
            "auto-compaction-retention",
            "log-level",
            "log-outputs",
            "log-format",
            "metrics",
            "cors",
            "host-whitelist",
        ]
    );
}
