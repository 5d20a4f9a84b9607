use std::ffi::OsString;

use clap::{ArgMatches, Command, Error};
use varve_settings::hints::guesses::{GUESSES, PROGRAMS};
use varve_settings::hints::unused::UNUSED;

use crate::flags::{Invocation, Syntax, for_parsing};

fn matches(line: &str) -> Result<ArgMatches, Error> {
    let mut words = line.split(' ');
    let name = words.next().unwrap();
    let programs = crate::command_lines();
    let root = programs.iter().find(|p| p.get_name() == name).unwrap();
    let syntax = match name {
        "varvectl" | "varveutl" => Syntax::Etcdctl,
        "etcd-dump-wal" | "etcd-dump-snap" => Syntax::Flag,
        _ => Syntax::Cobra,
    };
    Invocation::split(root, syntax, words.map(OsString::from).collect())?.matches()
}

#[track_caller]
fn check(line: &str, id: &str, expected: &[&str]) {
    let root = matches(line).unwrap();
    let mut leaf = &root;
    while let Some((_, child)) = leaf.subcommand() {
        leaf = child;
    }
    let values: Vec<_> = leaf
        .get_raw(id)
        .into_iter()
        .flatten()
        .map(|v| v.to_str().unwrap())
        .collect();
    assert_eq!(values, expected, "{line}");
}

#[test]
fn flags_may_precede_their_command() {
    check(
        "varveutl --data-dir d snapshot restore s",
        "data_dir",
        &["d"],
    );
    check(
        "varvectl --data-dir d snapshot restore s --cacert c",
        "args",
        &["s"],
    );
    check(
        "varvectl -w json --hex member --peer-urls u add n",
        "peer_urls",
        &["u"],
    );
    check("varvectl end --cluster stat", "cluster", &["true"]);
    check("varvectl put member list", "args", &["member", "list"]);
    check("varve-bench --total 0x10 put", "total", &["16"]);
    check(
        "etcd-dump-db --limit 1 iterate-bucket d key",
        "limit",
        &["1"],
    );
}

#[test]
fn the_last_value_wins_and_lists_accumulate() {
    check("varvectl del a --prefix --prefix=0", "prefix", &["false"]);
    check(
        "varvectl user add a --interactive=F",
        "interactive",
        &["false"],
    );
    check("varvectl user add a", "interactive", &["true"]);
    check(
        "varveutl snapshot restore s --skip-hash-check=true",
        "skip_hash_check",
        &["true"],
    );
    check(
        "varveutl snapshot restore s --wal-dir w --wal-dir=",
        "wal_dir",
        &[],
    );
    check("etcd-dump-wal -raw=false -verify d", "raw", &["false"]);
    check(
        "varvectl --endpoints a get k --endpoints \"b\",c",
        "endpoints",
        &["a", "b", "c"],
    );
    check("varvectl --endpoints= get k", "endpoints", &[""]);
}

#[test]
fn values_are_never_read_as_flags() {
    check("etcd-dump-wal -key-prefix -abc d", "key_prefix", &["-abc"]);
    check("etcd-dump-snap -- -abc", "paths", &["-abc"]);
    check("varvectl --password -- get k", "password", &["--"]);
    check("varvectl --password ==a get k", "password", &["==a"]);
    check("varvectl put k -- --", "args", &["k", "--"]);
    check("varvectl txn -iwjson", "write_out", &["json"]);
}

#[test]
fn lock_reads_its_flags_after_the_program() {
    check(
        "varvectl lock l echo hi --ttl 5",
        "args",
        &["l", "echo", "hi"],
    );
    check(
        "varvectl lock l echo -- -n hi",
        "args",
        &["l", "echo", "-n", "hi"],
    );
    check(
        "varvectl lock l rm -d x -r -- y",
        "args",
        &["l", "rm", "-d", "x", "-r", "--", "y"],
    );
}

#[test]
fn stray_operands_are_ignored_only_where_that_is_safe() {
    check(
        "varvectl endpoint status --cluster true",
        "cluster",
        &["true"],
    );
    assert!(matches("varvectl console --write no").is_err());
    assert!(matches("varveutl migrate --data-dir d --target-version 3.5 --force false").is_err());
}

#[test]
fn abbreviations_prefer_etcd_commands() {
    assert_eq!(
        matches("varvectl t").unwrap().subcommand_name(),
        Some("txn")
    );
    assert_eq!(
        matches("varveutl ver").unwrap().subcommand_name(),
        Some("version")
    );
    assert!(matches("varve-bench watch").is_err());
}

#[test]
fn typos_get_suggestions() {
    for (line, name) in [
        ("varvectl gte a", "get"),
        ("varvectl member lsit", "list"),
        ("varvectl get --prefx", "--prefix"),
        ("varveutl snapshto", "snapshot"),
    ] {
        let message = matches(line).unwrap_err().to_string();
        assert!(
            message.ends_with(&format!("Did you mean this?\n\t{name}\n")),
            "{message}"
        );
    }
}

#[test]
fn help_shows_required_arguments() {
    for (line, usage) in [
        ("varvectl help lease grant", "<TTL>\n"),
        ("varvectl get -h", "<KEY> [RANGE_END]\n"),
        ("varveutl snapshot status --help", "<FILENAME>\n"),
    ] {
        let help = matches(line).unwrap_err().to_string();
        assert!(help.contains(usage), "{help}");
    }
}

#[test]
fn every_argument_is_described() {
    let mut commands = crate::command_lines();
    for root in &commands {
        root.clone().debug_assert();
        for_parsing(root.clone()).debug_assert();
    }
    while let Some(command) = commands.pop() {
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            assert!(arg.get_help().is_some(), "{command}: {}", arg.get_id());
        }
        commands.extend(command.get_subcommands().cloned());
    }
}

fn all_programs() -> Vec<Command> {
    let mut programs = crate::command_lines();
    programs.push(varve_server::commands::command_line());
    programs.iter_mut().for_each(Command::build);
    programs
}

/// The command with these words, of which the first is the program.
#[track_caller]
fn find<'a>(programs: &'a [Command], line: &str) -> &'a Command {
    let mut words = line.split_whitespace();
    let name = words.next().unwrap();
    let root = programs.iter().find(|it| it.get_name() == name).unwrap();
    words.fold(root, |command, word| {
        let child = command.find_subcommand(word);
        child.unwrap_or_else(|| panic!("{line} does not exist"))
    })
}

#[test]
fn every_suggested_command_parses() {
    for (_, line, _) in GUESSES {
        let mut words = line.split(' ').map(str::to_owned);
        let outcome = match &*words.next().unwrap() {
            "varve" if line.starts_with("varve recover ") => {
                find(&all_programs(), "varve recover");
                continue;
            }
            "varve" => {
                let args: Vec<_> = words.map(|it| it.replace("HOST", "a.invalid")).collect();
                let parsed = varve_server::Config::parse(
                    &args,
                    &varve_server::advanced::Environment::default(),
                );
                assert!(parsed.is_ok(), "{line}: {parsed:?}");
                continue;
            }
            "varveutl" => crate::utl::parse(words.map(OsString::from).collect()).map(drop),
            _ => matches(line).map(drop),
        };
        if let Err(error) = outcome {
            assert_eq!(
                error.kind(),
                clap::error::ErrorKind::DisplayHelp,
                "{line}: {error}"
            );
        }
    }
    let programs = all_programs();
    for (program, commands) in PROGRAMS {
        for command in commands.split(' ') {
            find(&programs, &format!("{program} {command}"));
        }
    }
}

#[test]
fn every_command_is_suggested_by_the_other_programs() {
    let guesses = GUESSES.iter().flat_map(|row| row.0.split('|'));
    let listed = PROGRAMS.iter().flat_map(|row| row.1.split(' '));
    let known: Vec<_> = guesses.chain(listed).chain(["help"]).collect();
    for program in all_programs() {
        for command in program.get_subcommands() {
            assert!(known.contains(&command.get_name()), "{program} {command}");
        }
    }
}

#[test]
fn every_unused_flag_exists() {
    let programs = all_programs();
    for (program, commands, flags, condition) in UNUSED {
        let other = condition.split_once(" --").map(|(_, flag)| flag);
        for name in commands.split('|') {
            let command = find(&programs, &format!("{program} {name}"));
            for flag in flags.split(' ').chain(other) {
                let mut all = command.get_arguments();
                assert!(
                    all.any(|it| it.get_long() == Some(flag)),
                    "{program} {name} --{flag}"
                );
            }
        }
    }
}

/// clap drops a `requires` whose target conflicts with a given flag.
#[test]
fn a_flag_of_another_source_is_rejected() {
    for line in [
        "varvectl undo k --archive URL --base FILE",
        "varvectl undo k --at-time -1m --unconfirmed",
        "varvectl undo k --from FILE --timeline NAME",
    ] {
        let kind = matches(line).unwrap_err().kind();
        assert_eq!(kind, clap::error::ErrorKind::ArgumentConflict, "{line}");
    }
}
