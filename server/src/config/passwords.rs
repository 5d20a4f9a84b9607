//! Keeps archive keys and the credentials in a URL out of the messages about it.
use varve_client::mask_credentials;
use varve_settings::{ConfigError, Warning};

pub(super) fn mask_error(error: ConfigError) -> ConfigError {
    match error {
        ConfigError::Usage(text) => ConfigError::Usage(mask_message(&text)),
        ConfigError::Invalid(text) => ConfigError::Invalid(mask_message(&text)),
        other => other,
    }
}

pub(super) fn mask_warning(warning: Warning) -> Warning {
    match warning {
        Warning::Unwise(text) => Warning::Unwise(mask_message(&text)),
        other => other,
    }
}

/// Masks the credentials in each word of a message.
pub(crate) fn mask_message(message: &str) -> String {
    let message = mask_archive_keys(message);
    let words = message.split_inclusive(char::is_whitespace);
    let masked: String = words.clone().map(mask_credentials).collect();
    // A comma in a password splits a list, and the message then also quotes an item that ends before the `@`.
    let items = words
        .filter_map(|word| word.rsplit_once('@')?.0.rsplit_once(','))
        .flat_map(|(items, _)| items.split(','));
    let secrets = items.filter_map(|item| Some(item.split_once(':')?.1));
    secrets
        .filter(|secret| !secret.is_empty())
        .fold(masked, |masked, secret| {
            masked.replace(&format!(":{secret}"), ":xxxxx")
        })
}

fn mask_archive_keys(message: &str) -> String {
    let mut parts = message.split("AGE-SECRET-KEY-");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |masked, part| {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '-');
        masked + "AGE-SECRET-KEY-xxxxx" + rest
    })
}
