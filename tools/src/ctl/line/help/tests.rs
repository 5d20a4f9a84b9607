use clap::CommandFactory as _;

use super::*;
use crate::ctl::commands::Cli;

#[test]
fn every_command_stands_in_the_overview() {
    let command = Cli::command();
    let mut shown: Vec<&str> = GROUPS
        .iter()
        .flat_map(|(_, names)| *names)
        .copied()
        .collect();
    let mut all: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
    shown.sort_unstable();
    all.sort_unstable();
    assert_eq!(shown, all);
}

#[test]
fn the_overview_fits_on_a_screen() {
    let text = overview(&Cli::command());
    assert!(text.lines().count() <= 52, "{}", text.lines().count());
    assert!(text.lines().all(|line| line.len() <= 96));
}
