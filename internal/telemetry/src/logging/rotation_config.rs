//! `--log-rotation-config-json`: when a log file gives way to a new one, and what becomes of the old.

use serde_json::Value;

/// etcd's default, and what a size of 0 means.
const DEFAULT_MEBIBYTES: u64 = 100;
const MEBIBYTE: u64 = 1 << 20;

/// Log rotation settings. The JSON keys match those of lumberjack, the library that etcd uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogRotation {
    /// Maximum file size in bytes before rotation (`maxsize`, which is in MiB).
    pub max_bytes: u64,
    /// Number of days to retain rotated files; 0 means unlimited (`maxage`).
    pub max_age_days: u32,
    /// Number of rotated files to retain; 0 means unlimited (`maxbackups`).
    pub max_backups: usize,
    /// Whether rotated file names use local time instead of UTC (`localtime`).
    pub local_time: bool,
    /// Old files are compressed with gzip (`compress`).
    pub compress: bool,
}

impl Default for LogRotation {
    fn default() -> Self {
        Self {
            max_bytes: DEFAULT_MEBIBYTES * MEBIBYTE,
            max_age_days: 0,
            max_backups: 0,
            local_time: false,
            compress: false,
        }
    }
}

impl LogRotation {
    /// Parses the flag's JSON object. As in etcd, keys are case-insensitive and unknown keys are ignored.
    pub fn parse(text: &str) -> Result<Self, String> {
        let Value::Object(keys) = serde_json::from_str(text).map_err(|e| e.to_string())? else {
            return Err("expected an object".to_owned());
        };
        let mut rotation = Self::default();
        for (key, value) in keys {
            let number = || {
                let number = value.as_u64().and_then(|n| u32::try_from(n).ok());
                number.ok_or_else(|| format!("{key} must be a number, found {value}"))
            };
            let choice = || {
                let choice = value.as_bool();
                choice.ok_or_else(|| format!("{key} must be true or false, found {value}"))
            };
            match &*key.to_ascii_lowercase() {
                _ if value.is_null() => {}
                "maxage" | "maxbackups" if value.as_i64().is_some_and(i64::is_negative) => {}
                "maxsize" => {
                    rotation.max_bytes = match u64::from(number()?) {
                        0 => DEFAULT_MEBIBYTES * MEBIBYTE,
                        size => size * MEBIBYTE,
                    };
                }
                "maxage" => rotation.max_age_days = number()?,
                "maxbackups" => rotation.max_backups = usize::try_from(number()?).unwrap_or(0),
                "localtime" => rotation.local_time = choice()?,
                "compress" => rotation.compress = choice()?,
                _ => {}
            }
        }
        Ok(rotation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_lumberjacks() {
        let all = r#"{"maxsize": 5, "MaxAge": 3, "maxbackups": 2, "localtime": true, "compress": true, "other": 1}"#;
        assert_eq!(
            LogRotation::parse(all),
            Ok(LogRotation {
                max_bytes: 5 << 20,
                max_age_days: 3,
                max_backups: 2,
                local_time: true,
                compress: true,
            })
        );
        for same in ["{}", r#"{"maxsize": 0}"#, r#"{"maxage": null}"#] {
            assert_eq!(
                LogRotation::parse(same),
                Ok(LogRotation::default()),
                "{same}"
            );
        }
        for bad in [
            "",
            "{",
            "5",
            r#"{"maxsize": "5"}"#,
            r#"{"maxsize": -5}"#,
            r#"{"compress": 1}"#,
        ] {
            assert!(LogRotation::parse(bad).is_err(), "{bad}");
        }
    }
}
