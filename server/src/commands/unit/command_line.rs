//! Turns a unit's `ExecStart=` into the arguments that systemd would pass. An error names what the line has that cannot
//! be reproduced.

/// The prefixes of a command that leave its arguments alone, unlike `@`, `:` and `|`.
pub(super) const PREFIXES: [char; 3] = ['-', '+', '!'];

/// Splits at whitespace outside quotes. A backslash protects the next character, even inside single quotes.
pub(super) fn split(text: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(next) = chars.next() {
        match (next, quote) {
            ('\\', _) => word.get_or_insert_default().push(chars.next()?),
            (' ' | '\t' | '\n' | '\r', None) => words.extend(word.take()),
            ('"' | '\'', None) => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            _ if quote == Some(next) => quote = None,
            _ => word.get_or_insert_default().push(next),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// The words of the command. The unit's `line` has their boundaries. systemd's `loaded` text has lost those, but has its
/// values for specifiers such as `%H`. The two must agree on everything else.
pub(super) fn words(line: &str, loaded: &str) -> Result<Vec<String>, String> {
    let mismatch =
        || "a prefix, an escape or a specifier in ExecStart= that changes its words".to_owned();
    let mut pieces = loaded.split(' ');
    let mut words = Vec::new();
    for written in split(line.trim_start_matches(PREFIXES)).ok_or_else(mismatch)? {
        let count = written.split(' ').count();
        let word = pieces.by_ref().take(count).collect::<Vec<_>>().join(" ");
        let has_specifier = written.contains('%') && !written.starts_with(['@', ':', '|']);
        if word != written && !has_specifier {
            return Err(mismatch());
        }
        words.push(word);
    }
    pieces.next().map_or(Ok(words), |_| Err(mismatch()))
}

/// Replaces `$NAME` with the variable's words, and `${NAME}` with its text. `variables` has only those that the unit
/// assigns, because systemd computes others, such as `STATE_DIRECTORY`, at the start.
pub(super) fn expand(
    words: &[String],
    variables: &[(String, String)],
) -> Result<Vec<String>, String> {
    let value = |name: &str| {
        let found = variables.iter().find(|(given, _)| given == name);
        found.map(|(_, value)| value.as_str()).ok_or_else(|| {
            format!(
                "the variable {name} in ExecStart=, but not in Environment= or EnvironmentFile="
            )
        })
    };
    let mut arguments = Vec::new();
    for word in words {
        if let Some(name) = word
            .strip_prefix('$')
            .filter(|it| !it.starts_with(['{', '$']))
        {
            let unbalanced = || format!("an unbalanced quote or backslash in {name}");
            arguments.extend(split(value(name)?).ok_or_else(unbalanced)?);
            continue;
        }
        let (mut argument, mut rest) = (String::new(), word.as_str());
        while let Some((before, after)) = rest.split_once('$') {
            let braced = after.strip_prefix('{').and_then(|it| it.split_once('}'));
            let (text, after) = match (braced, after.strip_prefix('$')) {
                (Some((name, after)), _) => (value(name)?, after),
                (None, Some(after)) => ("$", after),
                // systemd passes this on as text, which is unlikely to be what its author meant.
                (None, None) => {
                    return Err("a $ without braces inside a word of ExecStart=".to_owned());
                }
            };
            argument.extend([before, text]);
            rest = after;
        }
        arguments.push(argument + rest);
    }
    Ok(arguments)
}
