//! The command line for the debug routes, which need no credentials.

use varve_client::mask_credentials;

const MASK: &str = "xxxxx";

/// This process's arguments, with passwords masked.
pub(super) fn redacted() -> Vec<String> {
    redact(std::env::args_os().map(|argument| argument.to_string_lossy().into_owned()))
}

pub(crate) fn redact(arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut previous = String::new();
    let redacted = arguments.map(|argument| {
        let shown = match argument.split_once('=') {
            _ if is_secret(&previous) => MASK.to_owned(),
            Some((flag, _)) if is_secret(flag) => format!("{flag}={MASK}"),
            _ => mask_credentials(&argument),
        };
        previous = argument;
        shown
    });
    redacted.collect()
}

/// `--discovery-user` accepts `name:password`.
fn is_secret(flag: &str) -> bool {
    matches!(
        flag.trim_start_matches('-'),
        "discovery-password" | "discovery-user"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_masked_in_every_flag_form() {
        let line = "varve --discovery-password PW -discovery-user=PW --discovery-proxy=http://PW@h:1 --name a@b";
        let arguments = line.split(' ').map(|word| word.replace("PW", "u:p=w@"));
        assert_eq!(redact(arguments).join(" "), line.replace("PW", MASK));
    }
}
