//! What is watched, from arguments or from the environment.
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use crate::ctl::failure::Failure;
use crate::flags::warn_of_surplus;

pub(super) const NO_COMMAND: &str = "bad number of arguments (found separator --, but no commands)";
const NO_KEY: &str = "bad number of arguments";
const TWO_KEYS: &str = "bad number of arguments (found conflicting environment key)";

/// A key, or a range that begins there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) key: Vec<u8>,
    pub(super) end: Option<Vec<u8>>,
}

impl Range {
    /// The range that the environment names, if it does.
    pub(super) fn from_environment() -> Result<Option<Self>, Failure> {
        let variable = |name| {
            let value = std::env::var_os(name).map(OsString::into_vec);
            value.filter(|value| !value.is_empty())
        };
        let end = variable("ETCDCTL_WATCH_RANGE_END");
        match (variable("ETCDCTL_WATCH_KEY"), end) {
            (Some(key), end) => Ok(Some(Self { key, end })),
            (None, None) => Ok(None),
            (None, Some(end)) => {
                let end = crate::go_text::go_quoted(&end);
                let text =
                    format!("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end}");
                Err(Failure::arguments(text))
            }
        }
    }

    /// The range of the arguments, or the preset one if there are none. Both are a mistake.
    pub(super) fn choose(args: Vec<OsString>, preset: Option<&Self>) -> Result<Self, Failure> {
        let mut args = args.into_iter().map(OsString::into_vec);
        match (args.next(), preset) {
            (None, Some(preset)) => Ok(preset.clone()),
            (Some(_), Some(_)) => Err(Failure::arguments(TWO_KEYS)),
            (None, None) => Err(Failure::arguments(NO_KEY)),
            (Some(key), None) => {
                // etcdctl uses the range end only if it is the last argument.
                let end = if args.len() == 1 { args.next() } else { None };
                warn_of_surplus(args);
                Ok(Self { key, end })
            }
        }
    }
}
