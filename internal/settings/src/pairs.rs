//! Parses lists of `NAME=LIMIT` items.

use varve_syntax::parse_digits;

use crate::size::parse_size;

pub(crate) type Pairs<T> = Vec<(String, T)>;

fn parse_pairs<T>(
    text: &str,
    form: &str,
    parse_limit: fn(&str) -> Result<T, String>,
) -> Result<Pairs<T>, String> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let parse = |item: &str| {
        // A name may contain '=', and a limit cannot.
        let (name, limit) = item
            .rsplit_once('=')
            .map(|(name, limit)| (name.trim(), limit.trim()))
            .filter(|(name, _)| !name.is_empty())
            .ok_or_else(|| format!("expected {form}, found {item:?}"))?;
        if contains_item(name) {
            return Err(format!(
                "expected {form} items separated by commas, found {item:?}"
            ));
        }
        let limit = parse_limit(limit).map_err(|why| format!("{name:?}: {why}"))?;
        Ok((name.to_owned(), limit))
    };
    text.split(',').map(parse).collect()
}

/// Whether a name contains a limit that is followed by a wrong separator, as the name in `a=1 b=2` does.
fn contains_item(name: &str) -> bool {
    name.split('=').skip(1).map(str::trim_start).any(|rest| {
        rest.starts_with(|c: char| c.is_ascii_digit())
            && rest.contains(|c: char| c.is_whitespace() || ";|&".contains(c))
    })
}

pub(crate) fn parse_rates(text: &str) -> Result<Pairs<u32>, String> {
    parse_pairs(text, "USER=PER_SECOND", |rate| {
        parse_digits(rate, 10)
            .filter(|rate| *rate > 0)
            .ok_or_else(|| {
                format!(
                    "expected 1 to {} requests per second, found {rate:?}",
                    u32::MAX
                )
            })
    })
}

pub(crate) fn parse_quotas(text: &str) -> Result<Pairs<u64>, String> {
    parse_pairs(text, "PREFIX=SIZE", parse_size)
}
