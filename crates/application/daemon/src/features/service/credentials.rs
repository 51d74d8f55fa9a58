//! Decides which parts of a check may be credentials, because a server or a script may echo them.

use super::mask::{MIN_UNAMBIGUOUS_BYTES, mask};
use super::shell;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use bruit_api::check::Secret;
use percent_encoding::percent_decode_str;
use std::net::{IpAddr, SocketAddr};

/// A name with one of these parts suggests a credential.
const SECRET_NAMES: [&str; 10] =
    ["auth", "code", "cred", "key", "pass", "pw", "secret", "session", "sig", "token"];
/// The words of a command that commonly precede a credential, although they have no such part.
const SECRET_PREFIXES: [&str; 6] = ["-a", "-p", "-P", "-u", "Basic", "Bearer"];
/// An option or a variable whose name has one of these endings gives the target.
const HOST_NAMES: [&str; 3] = ["host", "hostname", "server"];
/// This many letters are no longer an ordinary word.
const MIN_TOKEN_BYTES: usize = 16;
/// The number of a query's parameters that are examined one by one. A redirect may have any number,
/// and each costs a pass over the output.
const MAX_PARAMETERS: usize = 64;
/// The levels of quotes that are examined, as in a connection string within `ssh` within `sh -c`.
const MAX_NESTING: usize = 4;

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
        || word.split(['.', ':', ',']).all(|part| is_ordinary(part) || is_identifier(part))
}

/// Returns whether a word is like `my_queue`.
fn is_identifier(word: &str) -> bool {
    word.len() < MIN_TOKEN_BYTES && word.chars().all(|c| c.is_ascii_lowercase() || "_-".contains(c))
}

/// Returns whether `value` is a host, with or without a port, and `label` announces one.
fn is_host(label: &str, value: &str) -> bool {
    // In the command line of a shell, a command follows the variable.
    let value = value.split(' ').next().unwrap_or(value);
    let name = match value.split_once(':') {
        // To curl, `-H` announces a header.
        Some((name, port)) if is_port(port) && !is_secret_name(name) => name,
        _ => value,
    };
    let label = label.to_ascii_lowercase();
    (label == "-h" || HOST_NAMES.iter().any(|end| label.ends_with(end)))
        && name.chars().all(|c| c.is_alphanumeric() || ".-_".contains(c))
}

fn is_port(value: &str) -> bool {
    value.parse::<u16>().is_ok()
}

/// Returns whether the option or variable `label` marks `value` as a credential.
fn is_announced(label: &str, value: &str) -> bool {
    let lower = label.to_ascii_lowercase();
    let is_user = lower.ends_with("user") || (lower.starts_with('-') && lower.ends_with('u'));
    is_secret_name(label)
        || (is_user && value.contains(':'))
        || (SECRET_PREFIXES.contains(&label) && !(lower == "-p" && is_port(value)))
}

/// Returns a credential, and its halves if it is `user:password`.
fn with_parts(text: &str) -> Vec<&str> {
    text.splitn(2, ':').chain([text]).collect()
}

/// Returns the credential that is attached to a short option, as in `-psesame` or `-sume:sesame`.
fn attached_secret(word: &str) -> Option<&str> {
    let letters = word.strip_prefix('-')?;
    let login = || {
        let (flags, value) = letters.split_once(['u', 'U'])?;
        (flags.chars().all(char::is_alphabetic) && value.contains(':')).then_some(value)
    };
    letters.strip_prefix(['a', 'p', 'P']).or_else(login).filter(|value| !value.is_empty())
}

fn of_word<'a>(previous: &str, word: &'a str, programs: &[String]) -> Vec<&'a str> {
    if let Some((_, rest)) = word.split_once("://") {
        let user = rest.rsplit_once('@').map(|(user, _)| with_parts(user));
        return [user.unwrap_or_default(), of_query(rest)].concat();
    }
    let is_label =
        (previous.starts_with('-') || previous.ends_with(':')) && !previous.contains('=');
    let label = if is_label || SECRET_PREFIXES.contains(&previous) { previous } else { "" };
    let is_opaque = |label, value| !is_public_word(value) && !is_host(label, value);
    let mut secrets = match word.trim_end_matches('=').split_once('=') {
        _ if is_announced(label, word) && !word.starts_with('-') => with_parts(word),
        Some((name, value)) if is_announced(name, value) => with_parts(value),
        Some((name, value)) if is_opaque(name, value) => vec![value],
        None if programs.iter().any(|program| program == word) => Vec::new(),
        None if is_opaque(label, word) && !word.contains(' ') => with_parts(word),
        _ => Vec::new(),
    };
    if let Some(value) = attached_secret(word) {
        secrets.push(word);
        secrets.extend(with_parts(value));
    }
    secrets
}

/// Returns the tokens of basic authentication for `user:password`, as it is and as part of a URL.
fn basic_tokens(login: &str) -> [Secret; 2] {
    let decoded: Vec<u8> = percent_decode_str(login).collect();
    [login.as_bytes(), decoded.as_slice()].map(|bytes| Secret(BASE64_STANDARD.encode(bytes)))
}

/// Returns the logins that follow the word `Basic` in `text`, decoded, and their halves.
pub(super) fn basic_logins(text: &str) -> Vec<Secret> {
    let words: Vec<_> = text
        .split(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c))
        .filter(|word| !word.is_empty())
        .collect();
    let mut secrets = Vec::new();
    for pair in words.windows(2).filter(|pair| pair[0].eq_ignore_ascii_case("basic")) {
        let bytes = BASE64_STANDARD_NO_PAD.decode(pair[1]).unwrap_or_default();
        let login = String::from_utf8_lossy(&bytes);
        if login.contains(':') {
            secrets
                .extend(with_parts(login.trim_end()).into_iter().map(|part| Secret(part.into())));
        }
    }
    secrets
}

/// Returns the token in a trace of the header `Authorization`, which a client may have composed of
/// several arguments or read from a file.
fn traced_token(line: &str) -> Option<Secret> {
    let line = line.to_ascii_lowercase();
    let mut words = line.split_once("authorization:")?.1.split_whitespace();
    let has_token = matches!(words.next()?, "basic" | "bearer" | "negotiate" | "ntlm");
    has_token.then_some(Secret(words.next()?.into()))
}

/// Returns each way to read the arguments as a list of words. An argument may be a header, a
/// connection string, or the command line of a shell.
fn word_lists(arguments: &[String]) -> Vec<Vec<String>> {
    let words = arguments
        .iter()
        .flat_map(|argument| argument.split_whitespace())
        .map(|word| word.trim_matches(['"', '\'', ';']).to_owned());
    let mut lists = vec![words.collect(), arguments.to_vec()];
    let mut outer = arguments.to_vec();
    for _ in 0..MAX_NESTING {
        outer.retain(|word| word.contains(char::is_whitespace));
        let commands: Vec<_> = outer.iter().flat_map(|line| shell::commands(line)).collect();
        outer = commands.concat();
        lists.extend(commands);
    }
    lists
}

/// Returns the output of a script, with `*` for those of its arguments that may be credentials.
pub fn mask_arguments(output: &str, arguments: &[String]) -> String {
    let programs = shell::programs(arguments);
    let mut secrets: Vec<_> = output.lines().filter_map(traced_token).collect();
    secrets.extend(basic_logins(output));
    secrets.extend(basic_logins(&arguments.join(" ")));
    for list in word_lists(arguments) {
        let mut previous = "";
        for word in &list {
            for text in of_word(previous, word, &programs) {
                let text = text.trim_matches(['"', '\'']);
                secrets.push(Secret(text.into()));
                if text.contains(':') {
                    secrets.extend(basic_tokens(text));
                }
            }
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
            ("-v|-u|me:hunter2", "got bWU6aHVudGVyMg==", "got ****************"),
            ("http://me:p%40ss@db", "got bWU6cEBzcw==", "got ************"),
            ("--netrc", "> Authorization: Basic bWU6cHc=", "Basic ********"),
            ("-ume:hunter2", "-ume:hunter2 hunter2", "************ *******"),
            ("-sume:sesame|-su|me:pw", "sesame pw", "****** **"),
            ("-Phunter2|-pa=b", "hunter2 a=b", "******* ***"),
            ("--user|admin:sesame|--proxy-user=me:pw", "sesame pw", "****** **"),
            ("-c|db --password \"open up now\";true", "bad: open up now", "bad: ***********"),
            (r"-c|db -p open\ up>log", "bad: open up", "bad: *******"),
            ("-c|psql \"host=db password='open up'\"", "bad: open up", "bad: *******"),
            ("-H|Authorization: Basic bWU6cHc=", "me:pw, pw", "*****, **"),
            ("-c|hunter2|--password|my_word", "hunter2 my_word", "******* *******"),
            (
                "-c|check_disk -w 10 && A=1 pg_isready2",
                "check_disk pg_isready2",
                "check_disk pg_isready2",
            ),
            ("my_queue|sk_live_4eC39H", "my_queue sk_live_4eC39H", "my_queue **************"),
            ("-a|12345", "bad: 12345", "bad: *****"),
            ("-H|X-Api-Key:12345|--host-key|abc", "12345 abc", "***** ***"),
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

    #[test]
    fn hosts_are_kept() {
        for command in [
            "-H db-primary",
            "-h postgres1.internal -P 3306",
            "--host db-primary:5432",
            "--hostname=auth-db1",
            "PGHOST=db-primary psql",
        ] {
            let words: Vec<_> = command.split(' ').map(String::from).collect();
            assert_eq!(mask_arguments(command, &words), command);
            assert_eq!(mask_arguments(command, &["-c".into(), command.into()]), command);
        }
    }
}
