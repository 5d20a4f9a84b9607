//! What a mistyped name was meant to be.
//!
//! A name is read without its separators, as a sequence of known words of which one may have a typo.

use std::sync::LazyLock;

use super::words::Words;
use crate::spelling::{letters, typos};

/// The words of the names that turn a protection on.
const CORRECTED: &str = "access admin allow allowed anonymous archive audit auth authentication authorization basic bcrypt \
    cert certificate certs cipher ciphers client cost dir disable disabled empty enable enabled encrypt encrypted encryption \
    file https join key learner limit log mode mtls mutual none pass passwd password path peer pw pwd rate rbac require \
    required revocation revoked root rounds secure security server ssl tls token trusted truststore ttl unauthenticated url \
    use verify";

/// Ordinary words that are one edit from the above, and words that are one edit from too many ordinary ones.
/// A misnamed CA or CRL is recognized by its contents.
const EXACT: &str = "auto boot ca cfg cn crl crt http insecure no node on pem pid pki skip sql ssd sse ssh ssm user wsl";

static CORRECTED_WORDS: LazyLock<Vec<&str>> = LazyLock::new(|| CORRECTED.split(' ').collect());
static SORTED_WORDS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let mut words: Vec<_> = CORRECTED.split(' ').chain(EXACT.split(' ')).collect();
    words.sort_unstable();
    words
});

/// Beside an unknown word, a shorter word is more likely another unknown one than a typo.
const MIN_LONE_LETTERS: usize = 6;
/// A switch is likely enough to mean one of these short words.
const SWITCHED: [&str; 6] = ["auth", "https", "mtls", "rbac", "ssl", "tls"];
const MIN_SWITCHED_LETTERS: usize = 3;
const MAX_LETTERS: usize = 64;

/// The corrections of the whole name, and of each long word in it. `is_switch` adds those of short words.
pub(super) fn corrections(name: &str, is_switch: bool) -> Vec<Words> {
    let whole = correct(&letters(name));
    if !whole.is_empty() {
        return whole.iter().map(|name| Words::of(name)).collect();
    }
    let words = Words::of(name);
    let long = words.iter().filter(|word| word.len() >= MIN_LONE_LETTERS);
    let mut corrections = Vec::new();
    for word in long {
        corrections.extend(correct(word).iter().map(|new| words.replace(word, new)));
    }
    let is_suspect =
        |word: &&str| is_switch && word.len() >= MIN_SWITCHED_LETTERS && !is_exact(word);
    for word in words.iter().filter(is_suspect) {
        let close = SWITCHED.iter().filter(|new| typos(word, new).is_some());
        corrections.extend(close.map(|new| words.replace(word, new)));
    }
    corrections
}

/// Whether the name consists of known words without a typo.
pub(super) fn is_exact(name: &str) -> bool {
    split(&letters(name)).is_some()
}

/// Each way to read `letters`, with spaces between the words. An exact one excludes the others.
fn correct(letters: &str) -> Vec<String> {
    if letters.len() > MAX_LETTERS {
        return Vec::new();
    }
    if let Some(exact) = split(letters) {
        return vec![exact];
    }
    let tails = (1..=letters.len()).filter_map(|end| Some((end, split(&letters[end..])?)));
    let tails: Vec<_> = tails.collect();
    let heads = (0..letters.len()).filter_map(|start| Some((start, split(&letters[..start])?)));
    let mut readings = Vec::new();
    for (start, head) in heads {
        for (end, tail) in tails.iter().filter(|(end, _)| start < *end) {
            let close = (CORRECTED_WORDS.iter())
                .filter(|word| typos(&letters[start..*end], word).is_some());
            readings.extend(close.map(|word| format!("{head} {word} {tail}").trim().to_owned()));
        }
    }
    readings
}

/// Puts spaces between the known words that `letters` consists of.
fn split(letters: &str) -> Option<String> {
    if letters.is_empty() || letters.len() > MAX_LETTERS {
        return letters.is_empty().then(String::new);
    }
    let initial = &letters[..1];
    let first = SORTED_WORDS.partition_point(|word| *word < initial);
    let words = SORTED_WORDS[first..].iter();
    let mut words = words.take_while(|word| word.starts_with(initial));
    words.find_map(|word| {
        let rest = split(letters.strip_prefix(word)?)?;
        Some(format!("{word} {rest}").trim().to_owned())
    })
}
