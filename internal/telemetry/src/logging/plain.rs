//! A log line as plain text: `LEVEL: MESSAGE: ERROR (NAME=VALUE, ...)`, with the advice on the following lines.
use std::time::SystemTime;

use chrono::{DateTime, Utc};

/// The fields of an event, escaped.
#[derive(Default)]
pub(super) struct Plain {
    error: String,
    details: Vec<String>,
    advice: String,
}

impl Plain {
    pub(super) fn add(&mut self, name: &str, value: &str) {
        let value = escape(value);
        match name {
            "error" => self.error = format!(": {value}"),
            "advice" => self.advice = format!("\n  advice: {value}"),
            // These repeat the advice for programs.
            "advice_code" | "remedy" | "remedy_command" => {}
            _ => self
                .details
                .push(format!("{}={value}", name.replace('_', "-"))),
        }
    }

    pub(super) fn finish(self, level: &str, time: SystemTime, message: &str) -> String {
        let time = DateTime::<Utc>::from(time).format("%TZ");
        let label = match level {
            "fatal" => "error: ".to_owned(),
            "error" => format!("{time} error: "),
            "warn" => format!("{time} warning: "),
            _ => String::new(),
        };
        let mut text = label + &escape(message) + &self.error;
        if !self.details.is_empty() {
            text.extend([" (", &self.details.join(", "), ")"]);
        }
        // On its own line, the remedy is easy to find and to copy. Other fields may hold a client's text, which must not
        // be able to pose as one.
        let advice = self
            .advice
            .replacen(". Next command", "\n  next command", 1);
        text + &advice.replacen(". Next flag: ", "\n  next flag: ", 1) + "\n"
    }
}

/// Escapes the characters with which a key, a name or a path could control the terminal or reorder a line.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped
}
