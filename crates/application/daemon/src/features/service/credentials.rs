//! Decides which parts of a check may be credentials, because a server or a script may echo them.

use super::mask::{MIN_UNAMBIGUOUS_BYTES, mask};
use bruit_api::check::Secret;
use std::net::{IpAddr, SocketAddr};

/// A name with one of these parts suggests a credential.
const SECRET_NAMES: [&str; 10] =
    ["auth", "code", "cred", "key", "pass", "pw", "secret", "session", "sig", "token"];
/// The words of a command that commonly precede a credential, although they have no such part.
const SECRET_PREFIXES: [&str; 6] = ["-a", "-p", "-P", "-u", "Basic", "Bearer"];
/// This many letters are no longer an ordinary word.
const MIN_TOKEN_BYTES: usize = 16;
/// The number of a query's parameters that are examined one by one. A redirect may have any number,
/// and each costs a pass over the output.
const MAX_PARAMETERS: usize = 64;

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|part| name.contains(part))
}

/// Returns whether a value is like `1` or `database`. An output would be useless without those.
fn is_ordinary(value: &str) -> bool {
    value.len() < MIN_UNAMBIGUOUS_BYTES
        || (value.len() < MIN_TOKEN_BYTES && value.chars().all(char::is_alphabetic))
}

/// Returns the secrets among `name=value` pairs.
fn of_pairs<'a>(pairs: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let secret = |pair: &'a str| {
        let (name, value) = pair.split_once('=').unwrap_or(("", pair));
        (is_secret_name(name) || !is_ordinary(value)).then(|| value.trim_matches('"'))
    };
    pairs.filter_map(secret).collect()
}

/// Returns the query of a path or URL, and the secrets in it.
pub(super) fn of_query(path: &str) -> Vec<&str> {
    let Some(at) = path.find('?').filter(|at| at + 1 < path.len()) else { return Vec::new() };
    let mut secrets = of_pairs(path[at + 1..].split('&').take(MAX_PARAMETERS));
    secrets.push(&path[at..]);
    secrets
}

/// Returns the value of a header, and its parts: a token after its scheme, or single cookies.
pub(super) fn of_header<'a>(name: &str, value: &'a str) -> Vec<&'a str> {
    let mut secrets = vec![value];
    secrets.extend(value.split_once(' ').map(|(_, token)| token));
    secrets.retain(|text| text.len() >= MIN_UNAMBIGUOUS_BYTES || is_secret_name(name));
    secrets.extend(of_pairs(value.split([';', ',', ' '])));
    secrets
}

/// Returns a body, and the secrets among its fields if it is a form or JSON.
pub(super) fn of_body(body: &str) -> Vec<&str> {
    let mut secrets = of_pairs(body.split('&'));
    let strings: Vec<_> = body.split('"').collect();
    for field in strings.windows(3) {
        if field[1].trim() == ":" && (is_secret_name(field[0]) || !is_ordinary(field[2])) {
            secrets.push(field[2]);
        }
    }
    secrets.extend((body.len() >= MIN_UNAMBIGUOUS_BYTES).then_some(body));
    secrets
}

/// Returns whether a word of a command is an option, a path, a host or ordinary.
fn is_public_word(word: &str) -> bool {
    word.starts_with(['-', '/', '.'])
        || word.parse::<IpAddr>().is_ok()
        || word.parse::<SocketAddr>().is_ok()
        || word.split(['.', ':', ',']).all(is_ordinary)
}

fn of_word<'a>(previous: &str, word: &'a str) -> Vec<&'a str> {
    let is_label =
        (previous.starts_with('-') || previous.ends_with(':')) && !previous.contains('=');
    // `-p` may also precede a port.
    let is_announced = (is_label && is_secret_name(previous))
        || (SECRET_PREFIXES.contains(&previous) && word.parse::<u16>().is_err());
    let with_parts = |text: &'a str| Vec::from_iter(text.splitn(2, ':').chain([text]));
    if let Some((_, rest)) = word.split_once("://") {
        let user = rest.rsplit_once('@').map(|(user, _)| with_parts(user));
        return [user.unwrap_or_default(), of_query(rest)].concat();
    }
    match word.trim_end_matches('=').split_once('=') {
        _ if is_announced && !word.starts_with('-') => with_parts(word),
        Some((name, value)) if is_secret_name(name) || !is_public_word(value) => vec![value],
        None if word.len() > 2 && word.starts_with("-p") => vec![word, &word[2..]],
        None if !is_public_word(word) && !word.contains(' ') => with_parts(word),
        _ => Vec::new(),
    }
}

/// Returns the output of a script, with `*` for those of its arguments that may be credentials.
pub fn mask_arguments(output: &str, arguments: &[String]) -> String {
    let whole: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // An argument may be a header, or the command line of a shell.
    let words = arguments
        .iter()
        .flat_map(|argument| argument.split_whitespace())
        .map(|word| word.trim_matches(['"', '\'', ';']))
        .collect();
    let mut secrets = Vec::new();
    for list in [whole, words] {
        let mut previous = "";
        for word in list {
            let found = of_word(previous, word).into_iter();
            secrets.extend(found.map(|text| Secret(text.trim_matches(['"', '\'']).into())));
            previous = word;
        }
    }
    mask(output, &secrets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_secret_unless_its_name_and_its_value_are_ordinary() {
        let query = "?check=database&apiKey=sesame&x=0123456789abcdef&t=hunter2&pw=abc&full=1";
        assert_eq!(of_query(query), ["sesame", "0123456789abcdef", "hunter2", "abc", query]);
    }

    #[test]
    fn the_credentials_among_arguments_are_masked_and_the_others_kept() {
        for (arguments, output, expected) in [
            ("--password|open up", "bad: open up", "bad: *******"),
            ("--token=abc|-psesame|hunter2", "abc sesame hunter2", "*** ****** *******"),
            ("-c|PGPASSWORD='sesame' psql -u me:pw", "sesame, pw", "******, **"),
            ("-H|X-Api-Key: sesame", "> X-Api-Key: sesame", "******"),
            ("pg://me:sesame@db/a?b=c", "sesame /a?b=c", "****** /a****"),
        ] {
            let arguments: Vec<_> = arguments.split('|').map(String::from).collect();
            let masked = mask_arguments(output, &arguments);
            assert!(masked.ends_with(expected), "{masked}");
        }
        let public = "-w 10% --path=/var/lib -H db.example.org -p 5432 [::1]:80 CRITICAL: replica";
        let arguments: Vec<_> = public.split(' ').map(String::from).collect();
        assert_eq!(mask_arguments(public, &arguments), public);
    }
}
