//! Hides secrets in error messages, which quote the input. A secret that was put in the wrong place
//! would otherwise reach a log.

use super::fault::nearest;

/// The start of every generated token. It lets people and secret scanners recognise one.
pub const TOKEN_PREFIX: &str = "bruit_";
/// The number of characters of 32 bytes in base64, without padding. Tokens and Serf's keys have
/// this form.
const SECRET_LENGTH: usize = 43;
/// The number of hexadecimal digits of an encryption key.
const KEY_DIGITS: usize = 64;
/// The shortest part of a token that is hidden. Only its mixed case distinguishes it from a name
/// such as `bruit_members`.
const MIN_FRAGMENT: usize = 16;
/// The delimiters of TOML's strings, with the longer ones first.
const QUOTES: [&str; 4] = ["\"\"\"", "'''", "\"", "'"];
const PEM_BEGIN: &str = "-----BEGIN ";
const PEM_END: &str = "-----END ";
const PEM_DASHES: &str = "-----";

/// Returns `text` without tokens, encryption keys, credentials in URLs, and PEM private keys. All
/// but the last are replaced by one `*` for each character, so that columns remain valid.
pub fn redact(text: &str) -> String {
    let mut text = without_private_keys(text);
    for range in
        [tokens(&text), hexadecimal_keys(&text), base64_keys(&text), url_credentials(&text)]
            .concat()
    {
        // A range that is not ASCII is masked by bytes, which keeps the other ranges valid.
        text.replace_range(range.clone(), &"*".repeat(range.len()));
    }
    text
}

/// Returns a configuration file with `*` for each byte of the queries of checks, and of the values
/// in their `headers` and `body`. It works on lines, because the file may not be valid TOML, and so
/// it also hides what follows them on the same line, and the later lines of any multi-line string.
pub(super) fn without_header_values(text: &str) -> String {
    let mut shown = String::new();
    let mut is_in_section = false;
    let mut is_in_brackets = false;
    let mut quote = None;
    for line in text.split_inclusive('\n') {
        let end = line.trim_end_matches(['\r', '\n']).len();
        let is_continued = quote.is_some();
        let syntax = without_strings(line, &mut quote);
        let lower = line.to_ascii_lowercase();
        let code = lower.trim_start();
        let is_section = !is_continued && code.starts_with('[');
        let field = if is_section || code.starts_with('#') {
            None
        } else {
            find_headers(&lower).into_iter().chain(find_body(&lower)).min()
        };
        if is_section {
            is_in_section = code
                .split(']')
                .next()
                .and_then(|name| name.rsplit('.').next())
                .and_then(find_headers)
                .is_some();
            is_in_brackets = false;
        }
        let name = if !is_section && (is_in_section || is_in_brackets) { Some(0) } else { field };
        let value = name.and_then(|at| Some(at + lower[at..].find(['=', ':'])? + 1));
        let query = lower.find("http").and_then(|at| Some(at + lower[at..].find('?')? + 1));
        let start = if is_continued { 0 } else { value.unwrap_or(end).min(query.unwrap_or(end)) };
        // A credential may also have been pasted, with its line breaks, between ordinary quotes.
        quote = quote.filter(|quote| quote.len() > 1 || is_continued || value.is_some());
        shown.extend([&line[..start], &"*".repeat(end - start), &line[end..]]);
        if let Some(at) = name {
            is_in_brackets = (is_in_brackets || syntax[at..].contains(['{', '[']))
                && !syntax[at..].contains(['}', ']']);
        }
    }
    shown
}

/// Returns a line with a space for each byte of its strings and its comment. `open` is the
/// delimiter of the string that continues from one line to the next.
fn without_strings(line: &str, open: &mut Option<&'static str>) -> String {
    let mut syntax = String::new();
    while let Some(next) = line[syntax.len()..].chars().next() {
        let rest = &line[syntax.len()..];
        let length = match *open {
            Some(quote) if rest.starts_with(quote) => {
                *open = None;
                // The text of a multi-line string may end in quotes.
                if quote.len() > 1 { rest.len() - rest.trim_start_matches(next).len() } else { 1 }
            }
            Some(quote) if next == '\\' && quote.starts_with('"') => {
                rest.chars().take(2).map(char::len_utf8).sum()
            }
            Some(_) => next.len_utf8(),
            None if next == '#' => rest.len(),
            None => {
                *open = QUOTES.into_iter().find(|quote| rest.starts_with(quote));
                let Some(quote) = *open else {
                    syntax.push(next);
                    continue;
                };
                quote.len()
            }
        };
        syntax.extend(std::iter::repeat_n(' ', length));
    }
    syntax
}

/// Returns the offset of the word `headers`, even if it is misspelt: that is an error, which quotes
/// the line.
fn find_headers(line: &str) -> Option<usize> {
    let mut words = line.split(|c: char| !c.is_ascii_alphabetic());
    let word = words
        .find(|word| word.contains("header") || nearest(word, ["headers"].into_iter()).is_some())?;
    Some(word.as_ptr().addr() - line.as_ptr().addr())
}

/// Returns the offset of the field `body`.
fn find_body(line: &str) -> Option<usize> {
    let is_field = |(at, word): &(usize, &str)| {
        line[at + word.len()..].trim_start_matches(['"', '\'', ' ', '\t']).starts_with('=')
    };
    line.match_indices("body").find(is_field).map(|(at, _)| at)
}

/// Returns the offset of the first PEM private key.
pub(super) fn find_private_key(text: &str) -> Option<usize> {
    let is_key = |at: &usize| {
        let label = text[at + PEM_BEGIN.len()..].split(['-', '\n']).next();
        label.is_some_and(|label| label.contains("PRIVATE KEY"))
    };
    text.match_indices(PEM_BEGIN).map(|(at, _)| at).find(is_key)
}

fn without_private_keys(mut text: &str) -> String {
    let mut kept = String::new();
    while let Some(start) = find_private_key(text) {
        kept.extend([&text[..start], "[private key]"]);
        text = text[start..]
            .split_once(PEM_END)
            .and_then(|(_, end)| end.split_once(PEM_DASHES))
            .map_or("", |(_, rest)| rest);
    }
    kept + text
}

type Ranges = Vec<std::ops::Range<usize>>;

fn tokens(text: &str) -> Ranges {
    let secret_after = |(at, _)| {
        let start = at + TOKEN_PREFIX.len();
        let word = text[start..]
            .split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c))
            .next()?;
        let is_mixed = word.contains(|c: char| c.is_ascii_uppercase())
            && word.contains(|c: char| c.is_ascii_lowercase());
        (word.len() >= if is_mixed { MIN_FRAGMENT } else { SECRET_LENGTH })
            .then_some(start..start + word.len())
    };
    text.match_indices(TOKEN_PREFIX).filter_map(secret_after).collect()
}

/// The digits of a hash after `sha256:`, or of a container's id in a path, are not a key.
fn hexadecimal_keys(text: &str) -> Ranges {
    let words =
        text.split(|c: char| !c.is_ascii_hexdigit()).filter(|word| word.len() == KEY_DIGITS);
    let starts = words.map(|word| word.as_ptr().addr() - text.as_ptr().addr());
    starts.filter(|at| !text[..*at].ends_with([':', '/'])).map(|at| at..at + KEY_DIGITS).collect()
}

fn base64_keys(text: &str) -> Ranges {
    let key_before = |(end, _): (usize, &str)| {
        let word =
            text[..end].rsplit(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c)).next()?;
        (word.len() == SECRET_LENGTH).then_some(end - word.len()..end)
    };
    text.match_indices('=').filter_map(key_before).collect()
}

fn url_credentials(text: &str) -> Ranges {
    let user_after = |(at, separator): (usize, &str)| {
        let start = at + separator.len();
        let authority = text[start..].split(|c: char| c == '/' || c.is_whitespace()).next()?;
        Some(start..start + authority.rfind('@')?)
    };
    text.match_indices("://").filter_map(user_after).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_headers_are_hidden_in_every_notation() {
        for text in [
            "headers = { A = \"secret\" }\nport = 1",
            "header = { A = \"secret\" }\nport = 1",
            "haeders = { A = \"secret\" }\nport = 1",
            "check_http = 'http://a/?b=secret\nport = 1",
            "body = secret\nport = 1",
            "body = \"\"\"\n[secret]\n\n# sécret \\q \\\"\"\"\nsecret = 1\"\"\"\"\nport = 1",
            "'body' = '''secret\r\nsecret\\''' # it's\nport = 1",
            "body = '{\nsecret\n}'\nport = 1",
            "headers = {\nA = '''}\nsecret]''',\nB = 'secret'\n}\nport = 1",
            "name = 'unclosed\nbody = 'secret'\nport = 1",
            "hedaers.A = \"secret\"\nport = 1",
            "checks = [{ http = \"u\", Headers.A = sécret }]\nport = 1",
            "headers = {\r\n  A = \"secret\",\r\n  B: secret\r\n}\r\nport = 1",
            "[services.web.headers]\nA = secret\n[services.db]\nport = 1",
        ] {
            let shown = without_header_values(text);
            assert!(
                !shown.contains("cret") && shown.ends_with("port = 1") && shown.len() == text.len(),
                "{shown}"
            );
        }
    }

    #[test]
    fn secrets_are_hidden_and_other_text_is_kept() {
        let (secret, stars) = (format!("{}a", "Ab3".repeat(14)), "*".repeat(SECRET_LENGTH));
        for template in
            ["hash=bruit_X", "[\"bruit_X\", \"bruit_X\"]", "--key-file X=", "https://X@host/a@b"]
        {
            assert_eq!(redact(&template.replace('X', &secret)), template.replace('X', &stars));
        }
        assert_eq!(
            redact("http://é:bruit_Ab-_Ab-_Ab-_Ab-_@a:1"),
            format!("http://{}@a:1", "*".repeat(25))
        );
        let digits = "0f".repeat(32);
        assert_eq!(
            redact(&format!("{digits} sha256:{digits}")),
            format!("{} sha256:{digits}", "*".repeat(KEY_DIGITS))
        );
        let key = "-----BEGIN EC PRIVATE KEY-----\nMHcC\n-----END EC PRIVATE KEY-----";
        assert_eq!(
            redact(&format!("a {key}: b {}", &key[..35])),
            "a [private key]: b [private key]"
        );
        for text in [
            "bruit_tls_certificate_expiry_seconds",
            "BRUIT_TOKEN_FILE=a",
            "http://a:1/@b",
            "-----BEGIN CERTIFICATE-----",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
