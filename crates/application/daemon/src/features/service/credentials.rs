//! Decides which parts of a check may be credentials, because a server or a script may echo them.

use super::mask::{MIN_UNAMBIGUOUS_BYTES, mask};
use axum::http::HeaderName;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use bruit_api::check::Secret;
use percent_encoding::percent_decode_str;

/// A name with one of these parts suggests a credential.
const SECRET_NAMES: [&str; 10] =
    ["auth", "code", "cred", "key", "pass", "pw", "secret", "session", "sig", "token"];
/// The options of curl that take no value, and so can precede `u` in one word.
const CURL_SWITCHES: &str = "#012346aBfgGiIjJklLMnNOpqRsSvVZ";
/// These end a word in a shell, even without a space.
const SHELL_OPERATORS: [char; 8] = ['|', '&', ';', '(', ')', '<', '>', '`'];
/// This many letters are no longer an ordinary word.
const MIN_TOKEN_BYTES: usize = 16;
/// The number of a query's parameters that are examined one by one. A redirect may have any number,
/// and each costs a pass over the output.
const MAX_PARAMETERS: usize = 64;

pub(super) fn is_secret_name(name: &str) -> bool {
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

/// Returns a credential, and its halves if it is `user:password`.
fn with_parts(text: &str) -> Vec<&str> {
    text.splitn(2, ':').chain([text]).collect()
}

/// Returns whether a text is `user:password` or `key:`, rather than a URL.
fn is_login(text: &str) -> bool {
    text.split_once(':').is_some_and(|(user, rest)| !user.contains('=') && !rest.starts_with("//"))
}

/// Returns the credentials in a word of a command: those of a URL, or the value of an option, a
/// variable or a header that is named as a secret.
fn of_word<'a>(previous: &str, word: &'a str) -> Vec<&'a str> {
    let is_secret = |name: &str, value: &str| {
        let is_short = name.starts_with('-') && !name.starts_with("--");
        let takes_login = name.ends_with("-user") || (is_short && name.ends_with(['u', 'U']));
        (is_secret_name(name) && !name.starts_with("--no-")) || (takes_login && is_login(value))
    };
    let has_value = previous.trim_end_matches(':').contains(['=', ':']);
    let is_label = (previous.starts_with('-') || previous.ends_with(':')) && !has_value;
    if (is_label && is_secret(previous, word) && !word.starts_with('-')) || previous == "Bearer" {
        return with_parts(word);
    }
    if let Some((start, rest)) = word.split_once("://") {
        let user = rest.rsplit_once('@').map(|(user, _)| with_parts(user));
        let option = start.split_once('=').filter(|(name, _)| is_secret_name(name));
        let value = Vec::from_iter(option.map(|(name, _)| &word[name.len() + 1..]));
        return [user.unwrap_or_default(), of_query(rest), value].concat();
    }
    let options = word.strip_prefix('-').unwrap_or_default();
    let options = options.trim_start_matches(|c| CURL_SWITCHES.contains(c));
    let attached = options.strip_prefix(['u', 'U']).map(|value| ("-u", value));
    let pair = word
        .split_once('=')
        .into_iter()
        .chain(attached)
        .find(|(name, value)| is_secret(name, value));
    pair.map(|(_, value)| with_parts(value)).unwrap_or_default()
}

/// Returns the credentials in a word that is a header with the name of a secret: `Name: value`, or
/// `--option=Name: value`. A URL and a `host:port` are not headers.
fn of_header_word(word: &str) -> Vec<&str> {
    let Some((start, value)) = word.split_once(':') else { return Vec::new() };
    let name = start.rsplit_once('=').map_or(start, |(_, name)| name);
    let is_address = value.starts_with("//") || value.parse::<u16>().is_ok();
    if is_address || !is_secret_name(name) || name.parse::<HeaderName>().is_err() {
        return Vec::new();
    }
    of_header(name, value.trim())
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
    let line = line.to_ascii_lowercase().replace(['"', '\'', ',', '}'], " ");
    let mut words =
        line.split_once("authorization")?.1.trim_start().strip_prefix(':')?.split_whitespace();
    let has_token = matches!(words.next()?, "basic" | "bearer" | "negotiate" | "ntlm");
    has_token.then_some(Secret(words.next()?.into()))
}

/// Returns the words of each command in a line of a shell. The text before a quoted or escaped
/// operator does not parse, so such an operator ends no command.
fn shell_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut start = 0;
    for (end, operator) in line.match_indices(SHELL_OPERATORS).chain([(line.len(), "")]) {
        if let Some(words) = shlex::split(&line[start..end]) {
            commands.push(words);
            start = end + operator.len();
        }
    }
    commands
}

/// Returns the arguments, and the words within each, which may be the command line of a shell.
/// Quotes may hold a command too, as in `"$(…)"`, so a line is also cut at every operator.
fn word_lists(arguments: &[String]) -> Vec<Vec<String>> {
    let words = |text: &str| -> Vec<String> {
        text.split_whitespace().map(|word| word.trim_matches(['"', '\'', ';']).into()).collect()
    };
    let mut lists = vec![arguments.to_vec(), words(&arguments.join(" "))];
    for argument in arguments {
        lists.extend(shell_commands(argument));
        for piece in argument.split(SHELL_OPERATORS) {
            lists.push(words(piece));
            lists.extend(shlex::split(piece));
        }
    }
    lists
}

/// Returns the output of a script, with `***` for those of its arguments that are credentials.
pub fn mask_arguments(output: &str, arguments: &[String]) -> String {
    let mut secrets: Vec<_> = output.lines().filter_map(traced_token).collect();
    secrets.extend(basic_logins(output));
    secrets.extend(basic_logins(&arguments.join(" ")));
    for list in word_lists(arguments) {
        let mut previous = "";
        for word in &list {
            for text in [of_word(previous, word), of_header_word(word)].concat() {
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
            ("--password|open up", "bad: open up", "bad: ***"),
            ("-fsSu|me:sesame|-uyou:hunter2", "sesame hunter2", "*** ***"),
            ("-sNume:sesame|-U|you:hunter2", "sesame hunter2", "*** ***"),
            ("-ume:password|db1:80", "password db1:80", "*** db1:80"),
            ("--netrc", r#"{"Authorization": "Bearer sesame"}"#, r#"***"}"#),
            ("-u|sesame:", "bad key sesame", "bad key ***"),
            ("--token=abc", "abc", "***"),
            ("-c|PGPASSWORD='sesame' psql -u me:pw", "sesame, pw", "***, ***"),
            ("-H|X-Api-Key: sesame", "> X-Api-Key: sesame", "***"),
            ("-v|-u|me:hunter2", "got bWU6aHVudGVyMg==", "got ***"),
            ("http://me:p%40ss@db", "got bWU6cEBzcw==", "got ***"),
            ("--netrc", "> Authorization: Basic bWU6cHc=", "Basic ***"),
            ("--user|admin:sesame|--proxy-user=me:pw", "sesame pw", "*** ***"),
            ("-c|db --password \"open up now\" && true", "bad: open up now", "bad: ***"),
            ("-H|Authorization: Basic bWU6cHc=", "me:pw, pw", "***, ***"),
            ("pg://me:sesame@db/a?b=c", "sesame /a?b=c", "*** /a***"),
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
    fn the_whole_value_of_a_secret_header_or_option_is_masked() {
        for (arguments, value) in [
            ("-H|Authorization: Token sesame", "Token sesame"),
            ("-H|Authorization: ApiKey sesame", "sesame"),
            ("-H|X-Api-Key:sesame", "sesame"),
            ("-HX-Api-Key:sesame", "sesame"),
            ("--header=Authorization: Token sesame", "Token sesame"),
            ("-c|curl -H 'Authorization: OAuth a=\"b\", c=1' db|cat", "OAuth a=\"b\", c=1"),
            ("--secret=https://hooks/sesame", "https://hooks/sesame"),
        ] {
            let arguments: Vec<_> = arguments.splitn(2, '|').map(String::from).collect();
            let masked = mask_arguments(&format!("db: {value} is wrong"), &arguments);
            assert_eq!(masked, "db: *** is wrong", "{arguments:?}");
        }
    }

    #[test]
    fn an_operator_of_the_shell_ends_a_password_unless_it_is_quoted() {
        for (script, password) in [
            ("r=$(curl db -u me:sesame); echo $r", "sesame"),
            ("r=`curl db -u me:sesame`", "sesame"),
            ("r=$(curl db -u \"me:open up\")", "open up"),
            ("curl db -u me:sesame|cat", "sesame"),
            ("db --password sesame&&true", "sesame"),
            ("db --password=sesame>log", "sesame"),
            ("true;PGPASSWORD=sesame;psql", "sesame"),
            ("curl db -u 'me:open;sesame'", "open;sesame"),
            ("curl db -u 'me:open&sesame'|cat", "open&sesame"),
            ("(curl db -u 'me:open&sesame')", "open&sesame"),
            ("true;db --password='open;se)same'&&true", "open;se)same"),
            (r"db --password=open\;sesame;true", "open;sesame"),
            ("r=\"$(curl db -u me:sesame)\"", "sesame"),
        ] {
            // At the end of the output, a password would be masked as the start of a longer one.
            let output = format!("db: {password} is wrong");
            let masked = mask_arguments(&output, &["-c".into(), script.into()]);
            assert_eq!(masked, "db: *** is wrong", "{script}");
        }
    }

    #[test]
    fn the_subject_of_a_check_is_kept() {
        for command in [
            "-w 10% -p /var/lib",
            "-c 1: -a nginx",
            "is-active postgresql@15-main",
            "backup-2026.tar.gz",
            "-H db-primary -Hcluster:5432",
            "-u http://db1:80/health -upstream=db1:80",
            "--no-password localhost",
            "-h postgres1.internal -P 3306",
            "--host db-primary:5432",
            "--hostname=auth-db1",
            "--host keycloak:8080",
            "--url=http://keycloak:8080/health",
            "PGHOST=db-primary psql",
        ] {
            let words: Vec<_> = command.split(' ').map(String::from).collect();
            assert_eq!(mask_arguments(command, &words), command);
            assert_eq!(mask_arguments(command, &["-c".into(), command.into()]), command);
        }
    }
}
