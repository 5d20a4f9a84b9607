//! Parses a command line according to its help text, which keeps the driver's build short.
//!
//! An indented line declares a switch (`--name`), an option (`--name VALUE`), a list (`--name VALUE...`) or operands
//! (`NAME`). Two spaces separate this from the description, which may end with `[default: VALUE]`.

use std::collections::BTreeMap;
use std::str::FromStr;

use anyhow::{Context as _, Result, anyhow, ensure};

pub(crate) const COMMON: &str = "Common options:
  --etcd FILE   etcd's binary; if it is required, $VARVE_ETCD_DIR and then $PATH are searched
  --bin DIR     Directory of Varve's binaries; without it, they are built in release mode
  --varve FILE  The server, instead of the one in --bin
  --bench FILE  varve-bench, instead of the one in --bin
  --a COMMAND   In a paired comparison, the server and flags to run instead of etcd
  --b COMMAND   In a paired comparison, the server and flags to run instead of Varve
  --keep FILE   In a paired comparison, save each run as a line of JSON
  --dir DIR     Where the data goes; not a RAM disk [default: target/benchmarks]";

#[derive(Default)]
pub(crate) struct Args {
    options: BTreeMap<String, Vec<String>>,
    pub(crate) operands: Vec<String>,
}

impl Args {
    pub(crate) fn parse(help: &str, words: &[String]) -> Result<Self> {
        let mut declared = BTreeMap::new();
        for line in COMMON.lines().chain(help.lines()) {
            if let Some((syntax, text)) = line.strip_prefix("  ").and_then(|l| l.split_once("  ")) {
                let (name, value) = syntax.split_once(' ').unwrap_or((syntax, ""));
                declared.insert(name, (value, text));
            }
        }
        let (mut args, mut words) = (Self::default(), words.iter().cloned().peekable());
        while let Some(word) = words.next_if(|word| word != "--") {
            if !word.starts_with('-') {
                args.operands.push(word);
                continue;
            }
            let mut parts = word.splitn(2, '=').map(str::to_owned);
            let name = parts.next().unwrap_or_default();
            let unknown = || format!("unknown option {name} (see --help)");
            let (syntax, _) = declared.get(&*name).with_context(unknown)?;
            let values = args.options.entry(name.clone()).or_default();
            if syntax.is_empty() {
                ensure!(parts.next().is_none(), "{name} accepts no value");
                continue;
            }
            let is_value =
                |word: &String| !declared.contains_key(word.split('=').next().unwrap_or_default());
            let value = parts.next().or_else(|| words.next_if(is_value));
            values.push(value.with_context(|| format!("{name} needs a value"))?);
            let continues = |word: &String| syntax.ends_with("...") && !word.starts_with('-');
            values.extend(std::iter::from_fn(|| words.next_if(continues)));
        }
        args.operands.extend(words.skip(1));
        if let Some(operand) = args.operands.first() {
            let is_declared = declared.keys().any(|name| !name.starts_with('-'));
            ensure!(is_declared, "unexpected argument {operand} (see --help)");
        }
        for (name, (_, text)) in declared {
            if let Some((_, default)) = text.trim_end_matches(']').split_once("[default: ") {
                let values = args.options.entry(name.into());
                values.or_insert_with(|| vec![default.into()]);
            }
        }
        Ok(args)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    pub(crate) fn all(&self, name: &str) -> &[String] {
        self.options.get(name).map_or(&[], |values| values)
    }

    pub(crate) fn text(&self, name: &str) -> Result<&str> {
        let last = self.all(name).last();
        Ok(last.with_context(|| format!("{name} is required"))?)
    }

    pub(crate) fn get<T: FromStr>(&self, name: &str) -> Result<T> {
        convert(name, self.text(name)?)
    }

    /// Returns all values of an option, split at commas.
    pub(crate) fn list<T: FromStr>(&self, name: &str) -> Result<Vec<T>> {
        let values = self.all(name).iter().flat_map(|value| value.split(','));
        values.map(|value| convert(name, value)).collect()
    }

    /// Returns the cases whose names contain a value of `--only`, or all without that option.
    pub(crate) fn select<'a, T>(&self, cases: &'a [(&str, T)]) -> Result<Vec<&'a (&'a str, T)>> {
        let only = self.all("--only");
        for part in only {
            let is_known = cases.iter().any(|(name, _)| name.contains(part));
            ensure!(is_known, "--only {part} matches nothing");
        }
        let wanted = |name: &str| only.is_empty() || only.iter().any(|part| name.contains(part));
        Ok(cases.iter().filter(|(name, _)| wanted(name)).collect())
    }
}

pub(crate) fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn convert<T: FromStr>(name: &str, value: &str) -> Result<T> {
    T::from_str(value).map_err(|_| anyhow!("invalid value {value:?} for {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_text_defines_the_options() {
        let help = "  --tls  A switch\n  --n N...  A list [default: 1,2]";
        let list = |line| Args::parse(help, &words(line))?.list::<u8>("--n");
        assert_eq!(list("--tls").unwrap(), [1, 2]);
        assert_eq!(list("--n 3 4 --tls --n=5,6").unwrap(), [3, 4, 5, 6]);
        assert!(Args::parse(help, &words("--n --bin=x")).is_err());
        for line in ["--n", "--n x", "--m 1", "--tls=no", "--tls no"] {
            assert!(list(line).is_err(), "{line}");
        }
    }
}
