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
