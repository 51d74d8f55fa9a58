//! Finds known secrets in a text, however a server has escaped them.

use bruit_api::check::Secret;
use std::ops::Range;
use std::slice;

/// A shorter secret occurs in other words by chance, so it counts only as a word of its own.
pub(super) const MIN_UNAMBIGUOUS_BYTES: usize = 6;
/// What stands for a secret of any length.
const MASK: &[u8] = b"***";
/// The most digits of a numeric character reference in HTML.
const MAX_DIGITS: usize = 7;
const NAMED_ESCAPES: [(&str, char); 12] = [
    ("&amp;", '&'),
    ("&apos;", '\''),
    ("&gt;", '>'),
    ("&lt;", '<'),
    ("&quot;", '"'),
    ("\\\"", '"'),
    ("\\'", '\''),
    ("\\/", '/'),
    ("\\\\", '\\'),
    ("\\n", '\n'),
    ("\\r", '\r'),
    ("\\t", '\t'),
];

/// Returns `text` with one [`MASK`] for each secret, or for several that touch.
pub(super) fn mask(text: &str, secrets: &[Secret]) -> String {
    if secrets.is_empty() {
        return text.into();
    }
    let mut bytes: Vec<Option<u8>> = text.bytes().map(Some).collect();
    let readings = Reading::both(text);
    let spellings = secrets.iter().flat_map(|Secret(secret)| Reading::both(secret));
    let mut spellings: Vec<_> = spellings.map(|spelling| spelling.text).collect();
    spellings.retain(|spelling| !spelling.trim().is_empty());
    spellings.sort_unstable();
    spellings.dedup();
    for secret in &spellings {
        for range in readings.iter().flat_map(|reading| reading.find(secret)) {
            bytes[range].fill(None);
        }
    }
    bytes.dedup_by(|a, b| a.is_none() && b.is_none());
    let masked: Vec<u8> = bytes
        .iter()
        .flat_map(|byte| byte.as_ref().map_or(MASK, slice::from_ref))
        .copied()
        .collect();
    String::from_utf8_lossy(&masked).into()
}

/// A text in lower case, and with a space for `+`, as in a form.
struct Reading {
    text: String,
    /// The offset in the original of each byte, and of the end.
    offsets: Vec<usize>,
}

impl Reading {
    /// Reads a text as it is, and with its escapes decoded.
    fn both(original: &str) -> [Reading; 2] {
        [Reading::new(original, |_| None), Reading::new(original, unescape)]
    }

    fn new(original: &str, decode: fn(&str) -> Option<(char, usize)>) -> Reading {
        let mut text = String::new();
        let mut offsets = Vec::new();
        let mut at = 0;
        while let Some(next) = original[at..].chars().next() {
            let (next, length) = decode(&original[at..]).unwrap_or((next, next.len_utf8()));
            text.push(if next == '+' { ' ' } else { next.to_ascii_lowercase() });
            offsets.resize(text.len(), at);
            at += length;
        }
        offsets.push(at);
        Reading { text, offsets }
    }

    /// Returns where the original has the secret, or breaks off within it.
    fn find(&self, secret: &str) -> Vec<Range<usize>> {
        let Reading { text, offsets } = self;
        let splits_word = |at: usize| {
            text[..at].ends_with(char::is_alphanumeric)
                && text[at..].starts_with(char::is_alphanumeric)
        };
        let whole =
            text.match_indices(secret).map(|(at, _)| at..at + secret.len()).filter(|found| {
                found.len() >= MIN_UNAMBIGUOUS_BYTES
                    || !(splits_word(found.start) || splits_word(found.end))
            });
        let cut_off = (MIN_UNAMBIGUOUS_BYTES..secret.len().min(text.len() + 1))
            .rfind(|length| text.as_bytes().ends_with(&secret.as_bytes()[..*length]))
            .map(|length| text.len() - length..text.len());
        whole.chain(cut_off).map(|found| offsets[found.start]..offsets[found.end]).collect()
    }
}

/// Decodes the escape of a URL, JSON or HTML with which `text` starts, and returns its length too.
fn unescape(text: &str) -> Option<(char, usize)> {
    let number = |digits: &str, radix| char::from_u32(u32::from_str_radix(digits, radix).ok()?);
    match text.as_bytes() {
        [b'%', ..] => {
            let mut bytes = Vec::new();
            for at in [0, 3, 6, 9] {
                bytes.push(u8::from_str_radix(text.get(at..at + 3)?.strip_prefix('%')?, 16).ok()?);
                if let Ok(decoded) = str::from_utf8(&bytes) {
                    return Some((decoded.chars().next()?, at + 3));
                }
            }
            None
        }
        [b'\\', b'u', ..] => Some((number(text.get(2..6)?, 16)?, 6)),
        [b'&', b'#', rest @ ..] => {
            let end = 2 + rest.iter().take(MAX_DIGITS + 1).position(|byte| *byte == b';')?;
            let decoded = match text[2..end].strip_prefix(['x', 'X']) {
                Some(digits) => number(digits, 16),
                None => number(&text[2..end], 10),
            };
            Some((decoded?, end + 1))
        }
        [b'\\' | b'&', ..] => NAMED_ESCAPES
            .iter()
            .find(|(escape, _)| text.starts_with(escape))
            .map(|(escape, decoded)| (*decoded, escape.len())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_in_every_spelling() {
        for echo in [
            "a/b&é c=",
            "A%2fB%26%C3%A9+c%3D",
            r"a\/b\u0026\u00e9 c\u003d",
            "a&#x2F;b&amp;&#233; c=",
            "a/b&é",
        ] {
            for secret in ["a/b&é c=", "a%2Fb%26%C3%A9%20c="] {
                let masked = mask(&format!("got {echo}"), &[Secret(secret.into())]);
                assert_eq!(masked, "got ***");
            }
        }
    }

    #[test]
    fn other_words_and_malformed_escapes_are_kept() {
        let secrets = ["pw", "", "+"].map(|text| Secret(text.into()));
        let kept = r"upward %€ %ff%ff%ff%ff \u€€ \ud800 &#; &#€; &#x110000; %";
        assert_eq!(mask(&format!("pw: {kept}"), &secrets), format!("***: {kept}"));
    }
}
