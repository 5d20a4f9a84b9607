//! The clap command, which renders the help and the usage errors.

use clap::{Arg, ArgAction, Command};

use crate::declare::Declaration;
use crate::flags::{DECLARATIONS, Flags};
use crate::known;
use crate::syntax::Kind;

const LONG_ABOUT: &str = "An etcd-compatible replicated key-value store.\n\n\
    Without a command, varve runs a cluster member. The commands are preflight (check an etcd member \
    before migration), recover (recover a cluster after quorum loss or total loss), convert (change the \
    storage engine), health (check the member in this container), gateway (TCP proxy) and grpc-proxy (gRPC proxy). \
    Run 'varve COMMAND --help' for details.\n\n\
    Flags can start with one or two dashes. Each flag has an environment variable: for example, \
    ETCD_DATA_DIR sets --data-dir. As in etcd, setting both an etcd flag and its variable is an error.";

impl Flags {
    /// Every flag with its help, followed by the differences from etcd.
    pub fn command() -> Command {
        Command::new("varve")
            .about("An etcd-compatible replicated key-value store")
            .long_about(LONG_ABOUT)
            .after_long_help(known::differences())
            .disable_version_flag(true)
            .args_override_self(true)
            .max_term_width(110)
            .next_line_help(true)
            .args(flags().map(argument))
    }

    /// Reads arguments of the form `--name=value`.
    pub fn read(args: &[String]) -> Result<Self, clap::Error> {
        let matches = Self::command()
            .no_binary_name(true)
            .try_get_matches_from(args)?;
        let mut read = Self::default();
        for Declaration { name, .. } in flags() {
            for text in matches.get_many::<String>(name).unwrap_or_default() {
                read.set(name, text).expect("clap has checked the value");
            }
        }
        Ok(read)
    }
}

fn flags() -> impl Iterator<Item = &'static Declaration> {
    DECLARATIONS.iter().filter(|setting| setting.has_flag)
}

fn argument(setting: &'static Declaration) -> Arg {
    let name = setting.name.as_str();
    let argument = Arg::new(name)
        .long(name)
        .aliases(setting.alias.as_deref())
        .value_name(setting.value_name)
        .value_parser(move |text: &str| Flags::default().set(name, text).map(|()| text.to_owned()))
        .action(if setting.is_repeatable {
            ArgAction::Append
        } else {
            ArgAction::Set
        })
        .help(setting.help.as_str())
        .help_heading(Some(setting.heading).filter(|heading| !heading.is_empty()))
        .hide(setting.is_hidden);
    match setting.kind {
        Kind::Bool | Kind::Mode => argument
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true"),
        _ => argument,
    }
}
