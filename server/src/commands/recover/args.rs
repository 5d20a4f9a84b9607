//! The command line, in which this command's arguments and the member's flags can be mixed.
use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgAction, Command, CommandFactory as _, Parser};
use varve_archive::{Target, format_time, unix_ms};
use varve_settings::sources::repeatable;
use varve_settings::time::PointInTime;
use varve_state::directory::absolute;
use varve_state::recover::is_url;
use varve_syntax::shell;

use crate::config::{Config, Environment};

/// Recover a cluster that has lost its quorum or all of its members
///
/// Run it on a stopped member, with that member's flags, ETCD_* variables or --config-file, which it does not change. It
/// compares the member's database, WAL and archive with each SOURCE, asks the other members, and prints a plan. The plan
/// ends with the command that applies it.
///
/// The new cluster has the voters that the data has, a new cluster ID, and a revision above all earlier ones. The member's old
/// files move to before-recovery-N in their directories. If it is interrupted, run it again.
///
/// Exits with 1 if a quorum serves, or if it cannot prove which data is the latest.
#[derive(Clone, Debug, Parser)]
#[command(name = "varve recover")]
pub(in crate::commands) struct Args {
    /// Read the settings of a systemd service, which needs root
    #[arg(long, value_name = "UNIT", num_args = 0..=1, require_equals = true, default_missing_value = "varve")]
    pub(super) service: Option<String>,
    /// Start the service after the apply, or at once if this member only has to join a recovered one
    #[arg(long, requires = "service")]
    pub(super) start: bool,
    /// Apply the plan with this ID, unless anything has changed since it was printed
    #[arg(long, value_name = "PLAN")]
    pub(super) apply: Option<String>,
    /// Take the data from this source, even if another has later writes. Repeat it to combine sources
    #[arg(long = "use", value_name = "SOURCE")]
    pub(super) only: Vec<String>,
    /// Rewind the archive to this time, such as 2026-12-25T03:00:00Z or -5m
    #[arg(long, value_name = "TIME", value_parser = unix_time_ms, allow_hyphen_values = true)]
    to_time: Option<u64>,
    /// Rewind the archive to this revision, or roll a snapshot forward to it with a WAL
    #[arg(long, value_name = "REVISION", conflicts_with = "to_time", value_parser = clap::value_parser!(i64).range(1..))]
    to_revision: Option<i64>,
    /// The same for a Raft index
    #[arg(long, value_name = "INDEX", conflicts_with_all = ["to_time", "to_revision"], value_parser = clap::value_parser!(u64).range(1..))]
    to_index: Option<u64>,
    /// Leave out the WAL's last entries if they are not known to be committed. This can lose acknowledged writes
    #[arg(long)]
    pub(super) committed_only: bool,
    /// Use the archived history that has this timeline
    #[arg(long, value_name = "NAME")]
    pub(super) timeline: Option<String>,
    /// Create a cluster of this member alone. Old members can still serve beside it
    #[arg(long)]
    pub(super) alone: bool,
    /// Take the voters from --initial-cluster instead of the data, for a recovery on new hosts
    #[arg(long, conflicts_with = "alone")]
    pub(super) configured_voters: bool,
    /// Make this member join the recovered one, which must respond at this peer URL or at one in the settings. An empty member needs no apply
    #[arg(long, value_name = "URL", num_args = 0..=1, require_equals = true, default_missing_value = "",
        conflicts_with_all = ["only", "to_time", "to_revision", "to_index", "committed_only", "timeline", "alone",
            "configured_voters", "bump_revision", "sources"])]
    pub(super) follow: Option<String>,
    /// Continue at the sources' highest revision plus this. 0 keeps the revision and the history [default: continue at a revision that the clock gives]
    #[arg(long, value_name = "COUNT")]
    pub(super) bump_revision: Option<u64>,
    /// A snapshot, a copy of a data directory, a WAL directory or an archive URL to consider too
    #[arg(value_name = "SOURCE")]
    pub(super) sources: Vec<String>,
    /// The member's flags, which may also come before "--"
    #[arg(last = true, value_name = "FLAG")]
    pub(super) member_flags: Vec<String>,
}

/// A relative time is resolved once, so that the printed command has the same meaning later.
fn unix_time_ms(text: &str) -> Result<u64, String> {
    Ok(match PointInTime::parse(text)? {
        PointInTime::At(time_ms) => time_ms,
        PointInTime::Ago(ago) => {
            unix_ms().saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX))
        }
    })
}

/// Whether `command` has the flag, and whether its value is the next argument.
fn takes_next(command: &Command, name: &str) -> Option<bool> {
    let has_alias = |arg: &clap::Arg| arg.get_all_aliases().is_some_and(|all| all.contains(&name));
    let arg =
        (command.get_arguments()).find(|arg| arg.get_long() == Some(name) || has_alias(arg))?;
    Some(!matches!(arg.get_action(), ArgAction::SetTrue) && !arg.is_require_equals_set())
}

/// Moves the member's flags, which follow Go's syntax and not clap's, behind `--`.
fn separate(args: &[OsString]) -> Vec<OsString> {
    let (ours, members) = (Args::command(), Config::command_line());
    let (mut own, mut member) = (Vec::new(), vec![OsString::from("--")]);
    let mut args = args.iter().cloned();
    while let Some(arg) = args.next() {
        let text = arg.to_string_lossy().into_owned();
        let (name, has_value) = text
            .split_once('=')
            .map_or((&*text, false), |(name, _)| (name, true));
        let name = name.trim_start_matches('-');
        let (list, takes_next) = match takes_next(&ours, name) {
            _ if text == "--" => {
                member.extend(&mut args);
                break;
            }
            _ if !text.starts_with('-') || ["h", "help"].contains(&name) => (&mut own, false),
            Some(takes_next) => (&mut own, takes_next),
            // The member's parser reports an unknown flag.
            None => (&mut member, takes_next(&members, name).unwrap_or(true)),
        };
        list.push(arg);
        if takes_next && !has_value {
            list.extend(args.next());
        }
    }
    [own, member].concat()
}

impl Args {
    pub(super) fn read(args: &[OsString]) -> Result<Self, ExitCode> {
        crate::commands::parse("varve recover", &separate(args))
    }

    pub(super) fn target(&self) -> Target {
        let revision = self.to_revision.map(Target::Revision);
        revision
            .or(self.to_index.map(Target::Index))
            .or(self.to_time.map(Target::Time))
            .unwrap_or(Target::Latest)
    }

    /// This command's arguments except `--apply`, in a form that does not depend on the time or the working directory.
    pub(super) fn words(&self) -> Vec<String> {
        let source = |name: &String| {
            if is_url(name) {
                name.clone()
            } else {
                absolute(name.as_ref()).display().to_string()
            }
        };
        let mut words = Vec::from_iter(self.service.as_deref().map(|unit| match unit {
            "varve" => "--service".to_owned(),
            _ => format!("--service={unit}"),
        }));
        words.extend(self.follow.as_deref().map(|url| match url {
            "" => "--follow".to_owned(),
            _ => format!("--follow={url}"),
        }));
        words.extend(self.start.then(|| "--start".to_owned()));
        words.extend(self.alone.then(|| "--alone".to_owned()));
        words.extend(
            self.configured_voters
                .then(|| "--configured-voters".to_owned()),
        );
        words.extend(self.committed_only.then(|| "--committed-only".to_owned()));
        let values = [
            ("--to-time", self.to_time.map(format_time)),
            ("--to-revision", self.to_revision.map(|it| it.to_string())),
            ("--to-index", self.to_index.map(|it| it.to_string())),
            ("--timeline", self.timeline.clone()),
            (
                "--bump-revision",
                self.bump_revision.map(|it| it.to_string()),
            ),
        ];
        let only = self.only.iter().map(|name| ("--use", Some(source(name))));
        for (flag, value) in values.into_iter().chain(only) {
            words.extend(value.into_iter().flat_map(|value| [flag.to_owned(), value]));
        }
        words.extend(self.sources.iter().map(source));
        words
    }

    /// Whether `command`, a result of [`Self::to_apply`], differs from this one at most in its plan and in `--start`.
    pub(super) fn has_same_choices(&self, command: &str) -> bool {
        let id = command.rsplit(' ').next().unwrap_or_default();
        [false, true].into_iter().any(|start| {
            Self {
                start,
                ..self.clone()
            }
            .to_apply(id)
                == command
        })
    }

    /// The shell command that applies the plan `id`.
    pub(super) fn to_apply(&self, id: &str) -> String {
        let (program, flags) = match self.service {
            Some(_) => ("sudo varve recover".to_owned(), &[][..]),
            None => {
                let settings = repeatable(&[], &Environment::of_process().variables).variables;
                let assign = |(name, value): (String, String)| {
                    format!("{name}={} ", shell::word(value.as_bytes()))
                };
                let prefix: Vec<_> = settings.into_iter().map(assign).collect();
                (prefix.concat() + "varve recover", &self.member_flags[..])
            }
        };
        let words = flags.iter().cloned().chain(self.words());
        let words = words.chain(["--apply".to_owned(), id.to_owned()]);
        let words: Vec<_> = words.map(|word| shell::word(word.as_bytes())).collect();
        format!("{program} {}", words.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_flags_and_the_sources_can_be_mixed() {
        let line = "-name a a.db --auto-rejoin b.db --use=/c --data-dir --alone --to-time 2026-12-25T03:00:00Z --wal-dir=w -- --x";
        let args = Args::read(&line.split(' ').map(OsString::from).collect::<Vec<_>>()).unwrap();
        assert_eq!(
            args.member_flags.join(" "),
            "-name a --auto-rejoin --data-dir --alone --wal-dir=w --x"
        );
        assert_eq!(
            (&args.sources[..], &args.only[..]),
            (&["a.db".into(), "b.db".into()][..], &["/c".into()][..])
        );
        assert_eq!(
            (args.alone, args.target()),
            (false, Target::Time(1_798_167_600_000))
        );
    }
}
