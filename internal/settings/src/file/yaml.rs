//! YAML, and with it JSON, read as etcd reads it.
//!
//! etcd's library follows YAML 1.1 in what a word without quotes means: `yes` is a boolean, `010` is eight. The parser
//! below this module only separates text from structure. Only the first document of a file counts.
//!
//! # Invariants
//! 1. Input of any kind gives a value or an error, never a panic.
//! 2. The memory used is bounded by the length of the text: aliases may copy [`MAX_COPIES`] values in all.

mod spacing;

use std::collections::BTreeMap;

use saphyr_parser::{Event, Parser, ScalarStyle, Tag};

/// Values that aliases and anchors may copy.
const MAX_COPIES: usize = 1000;
/// Lists and maps within each other.
const MAX_DEPTH: usize = 64;

/// One value of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// Nothing, `~` or `null`.
    Null,
    /// `true`, `yes`, `on` and their opposites.
    Bool(bool),
    /// A whole number, however it is written.
    Integer(i128),
    /// Any other number, as written.
    Fraction(String),
    /// A text.
    Text(String),
    /// A list.
    List(Vec<Value>),
    /// Keys and values in their order; a key may stand there twice.
    Map(Vec<(String, Value)>),
}

/// A list or a map whose end has not come yet.
struct Open {
    anchor: usize,
    inside: Inside,
}

enum Inside {
    List(Vec<Value>),
    /// The entries, and the key that waits for its value.
    Map(Vec<(String, Value)>, Option<String>),
}

#[derive(Default)]
struct Reader {
    open: Vec<Open>,
    anchors: BTreeMap<usize, Value>,
    /// The dotted path of each anchor that is the value of a key.
    paths: BTreeMap<usize, String>,
    /// The paths of the anchors that an alias has used.
    aliased: Vec<String>,
    copies: usize,
    /// The document's value, once it is complete.
    root: Option<Value>,
}

/// Reads the first document of `text`. An empty text is [`Value::Null`].
///
/// # Errors
/// What is wrong, and in which line.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    let text = spacing::normalize(text);
    let mut reader = Reader::default();
    let mut parser = Parser::new_from_str(&text);
    while let Some(event) = parser.next_event() {
        let (event, span) =
            event.map_err(|e| format!("line {}: {}", e.marker().line(), e.info()))?;
        if matches!(event, Event::DocumentEnd | Event::StreamEnd) {
            break;
        }
        reader
            .take(event)
            .map_err(|what| format!("line {}: {what}", span.start.line()))?;
    }
    Ok(reader.root.unwrap_or(Value::Null))
}

/// Reads every document of `text`, up to the first error. Also returns the dotted paths of the values that aliases copy.
pub(super) fn documents(text: &str) -> (Vec<Value>, Vec<String>) {
    let text = spacing::normalize(text);
    let (mut reader, mut documents) = (Reader::default(), Vec::new());
    let mut parser = Parser::new_from_str(&text);
    while let Some(Ok((event, _))) = parser.next_event() {
        if matches!(event, Event::StreamEnd) || reader.take(event).is_err() {
            break;
        }
        documents.extend(reader.root.take());
    }
    (documents, reader.aliased)
}

impl Reader {
    fn take(&mut self, event: Event<'_>) -> Result<(), String> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let value = scalar(&text, style == ScalarStyle::Plain, tag.as_deref());
                self.place(value, anchor)
            }
            Event::Alias(id) => {
                let value = self.anchors.get(&id).cloned();
                let value = value.ok_or("an alias refers to its own anchor")?;
                self.count(&value)?;
                self.aliased.extend(self.paths.remove(&id));
                self.place(value, 0)
            }
            Event::SequenceStart(anchor, _) => self.open(anchor, Inside::List(Vec::new())),
            Event::MappingStart(anchor, _) => self.open(anchor, Inside::Map(Vec::new(), None)),
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Open { anchor, inside }) = self.open.pop() else {
                    return Err("unexpected end of a list or mapping".to_owned());
                };
                let value = match inside {
                    Inside::List(values) => Value::List(values),
                    Inside::Map(entries, _) => Value::Map(entries),
                };
                self.place(value, anchor)
            }
            _ => Ok(()),
        }
    }

    fn open(&mut self, anchor: usize, inside: Inside) -> Result<(), String> {
        if self.open.len() == MAX_DEPTH {
            return Err(format!("nesting exceeds {MAX_DEPTH} levels"));
        }
        self.open.push(Open { anchor, inside });
        Ok(())
    }

    /// Puts a complete value where it belongs.
    fn place(&mut self, value: Value, anchor: usize) -> Result<(), String> {
        if anchor != 0 {
            self.count(&value)?;
            self.anchors.insert(anchor, value.clone());
            let keys = self.open.iter().map(|open| match &open.inside {
                Inside::Map(_, key) => key.as_deref(),
                Inside::List(_) => None,
            });
            if let Some(keys) = keys.collect::<Option<Vec<_>>>() {
                self.paths.insert(anchor, keys.join("."));
            }
        }
        match self.open.last_mut().map(|open| &mut open.inside) {
            None => self.root = Some(value),
            Some(Inside::List(values)) => values.push(value),
            Some(Inside::Map(entries, key)) => match key.take() {
                None => *key = Some(key_text(value)?),
                Some(name) if name == "<<" => merge(entries, value)?,
                Some(name) => entries.push((name, value)),
            },
        }
        Ok(())
    }

    fn count(&mut self, value: &Value) -> Result<(), String> {
        self.copies += size(value);
        if self.copies > MAX_COPIES {
            return Err(format!("aliases expand to more than {MAX_COPIES} values"));
        }
        Ok(())
    }
}

fn size(value: &Value) -> usize {
    match value {
        Value::List(values) => 1 + values.iter().map(size).sum::<usize>(),
        Value::Map(entries) => 1 + entries.iter().map(|(_, value)| size(value)).sum::<usize>(),
        _ => 1,
    }
}

fn key_text(value: Value) -> Result<String, String> {
    match value {
        Value::Null => Ok("null".to_owned()),
        Value::Bool(value) => Ok(value.to_string()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Fraction(text) | Value::Text(text) => Ok(text),
        Value::List(_) | Value::Map(_) => Err("a list or a map cannot be a key".to_owned()),
    }
}

/// Adds the entries of a map, or of a list of maps of which the first has the last word.
fn merge(entries: &mut Vec<(String, Value)>, value: Value) -> Result<(), String> {
    let maps = match value {
        Value::List(maps) => maps,
        map => vec![map],
    };
    for map in maps.into_iter().rev() {
        let Value::Map(more) = map else {
            return Err("the merge key << requires a mapping or a list of mappings".to_owned());
        };
        entries.extend(more);
    }
    Ok(())
}

/// What a text without structure means.
fn scalar(text: &str, plain: bool, tag: Option<&Tag>) -> Value {
    let core = tag.filter(|tag| tag.is_yaml_core_schema());
    let is_word = match core.map(|tag| tag.suffix.as_str()) {
        Some("int" | "float" | "bool" | "null") => true,
        Some(_) => false,
        None => plain,
    };
    if !is_word {
        return Value::Text(text.to_owned());
    }
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            Value::Bool(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            Value::Bool(false)
        }
        _ => number(text).unwrap_or_else(|| Value::Text(text.to_owned())),
    }
}

fn number(text: &str) -> Option<Value> {
    let infinite = text.trim_start_matches(['+', '-']).to_ascii_lowercase();
    if matches!(&*infinite, ".inf" | ".nan") {
        return Some(Value::Fraction(text.to_owned()));
    }
    if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
        return None;
    }
    let digits = text.replace('_', "");
    if let Some(number) = integer(&digits) {
        return Some(Value::Integer(number));
    }
    if !digits
        .bytes()
        .all(|byte| b"0123456789.eE+-".contains(&byte))
    {
        return None;
    }
    let value: f64 = digits.parse().ok()?;
    // Go writes numbers below 10^21 without an exponent, so they can be read as integers again.
    if value.fract() == 0.0 && value.abs() < 1e21 {
        return format!("{value:.0}").parse().ok().map(Value::Integer);
    }
    Some(Value::Fraction(text.to_owned()))
}

/// Reads an integer with the prefix of its base, as Go's `strconv.ParseInt` does with base 0.
fn integer(text: &str) -> Option<i128> {
    let negative = text.starts_with('-');
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let digits = digits.to_ascii_lowercase();
    let based = [("0x", 16), ("0o", 8), ("0b", 2)];
    let (digits, base) = based
        .iter()
        .find_map(|(prefix, base)| Some((digits.strip_prefix(prefix)?, *base)))
        .or_else(|| Some((digits.strip_prefix('0').filter(|rest| !rest.is_empty())?, 8)))
        .unwrap_or((&digits, 10));
    // `from_str_radix` takes a sign of its own.
    if !digits.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        return None;
    }
    let number = i128::from(u64::from_str_radix(digits, base).ok()?);
    Some(if negative { -number } else { number })
}

#[cfg(test)]
mod tests;
