//! Reports command-line errors with etcdctl's exit codes.
use clap::error::{ContextKind, ErrorKind};

use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::say;

/// The message of a parse error, without clap's prefix and usage text.
pub(crate) fn message(error: &clap::Error) -> String {
    let text = error.to_string();
    let end = text
        .find("\nUsage:")
        .or_else(|| text.find("\nFor more information"));
    text[..end.unwrap_or(text.len())]
        .trim_start_matches("error: ")
        .trim_end()
        .to_owned()
}

/// Converts a parse error to a failure. A help or version request is printed and exits with code 0.
pub(crate) fn complaint(error: clap::Error) -> Failure {
    match (error.kind(), error.get(ContextKind::InvalidArg)) {
        (
            ErrorKind::DisplayHelp
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            | ErrorKind::DisplayVersion,
            _,
        ) => say(error.to_string().trim_end())
            .err()
            .unwrap_or(Failure::told(0)),
        (ErrorKind::UnknownArgument, Some(operand)) => {
            Failure::arguments(format_args!("unexpected argument \"{operand}\""))
        }
        _ => Failure::new(
            Exit::Error,
            format_args!("{}\nRun 'varvectl --help' for usage.", message(&error)),
        ),
    }
}
