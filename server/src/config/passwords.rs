//! Keeps the credentials in a URL out of the messages about it.
use varve_settings::{ConfigError, Warning};

const MASK: &str = "xxxxx";

pub(super) fn mask_error(error: ConfigError) -> ConfigError {
    match error {
        ConfigError::Usage(text) => ConfigError::Usage(mask(&text)),
        ConfigError::Invalid(text) => ConfigError::Invalid(mask(&text)),
        other => other,
    }
}

pub(super) fn mask_warning(warning: Warning) -> Warning {
    match warning {
        Warning::Unwise(text) => Warning::Unwise(mask(&text)),
        other => other,
    }
}

/// A message quotes a URL because it is malformed, so this cannot rely on its scheme or on where its path begins.
fn mask(message: &str) -> String {
    let mut masked = message.to_owned();
    let mut starts = Vec::new();
    for word in message.split_whitespace() {
        for (at, part) in word.split("://").enumerate() {
            let userinfo = part.rsplit_once('@').map_or("", |(userinfo, _)| userinfo);
            let userinfo = userinfo.trim_start_matches(['\'', '"']);
            if userinfo.contains(':') || at > 0 && !userinfo.is_empty() {
                masked = masked.replace(&format!("{userinfo}@"), &format!("{MASK}@"));
                // A comma in a password splits a list, and the message then quotes the first part too.
                starts.extend(userinfo.split_once(',').map(|(start, _)| start));
            }
        }
    }
    let starts = starts.into_iter().filter(|start| start.contains(':'));
    starts.fold(masked, |masked, start| masked.replace(start, MASK))
}
