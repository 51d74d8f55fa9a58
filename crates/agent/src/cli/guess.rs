//! Help for reasonable guesses: synonyms of commands and flags, and global options that precede a
//! subcommand.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, Error};
use std::ffi::OsString;

/// Guessed commands, and the commands that they may mean. The first one that exists is suggested.
const COMMANDS: &[(&[&str], &[&str])] = &[
    (&["start", "run", "serve", "server", "daemon", "up"], &["agent"]),
    (&["stop", "quit", "exit", "shutdown", "kill", "down"], &["leave", "drain"]),
    (&["bootstrap", "create", "new"], &["init", "generate", "add", "set"]),
    (&["connect", "meet"], &["join"]),
    (&["nodes", "members", "cluster", "ls", "list", "ps"], &["members", "ls", "show"]),
    (&["get", "read", "show", "lookup", "find"], &["get", "lookup", "show", "ls", "kv get"]),
    (&["status", "info"], &["status", "ls"]),
    (&["put", "set", "write", "update"], &["put", "set", "add", "kv put"]),
    (&["add", "register"], &["add", "put", "set", "service add"]),
    (&["del", "delete", "unset"], &["del", "rm", "kv del"]),
    (&["rm", "remove", "forget"], &["del", "rm", "force-leave"]),
    (&["deregister", "unregister"], &["rm", "service rm"]),
    (&["send", "broadcast", "publish", "emit"], &["event"]),
    (&["tail", "follow", "subscribe"], &["monitor", "watch"]),
    (&["dump", "backup"], &["export", "show", "kv export"]),
    (&["load", "restore"], &["import", "kv import"]),
    (&["check"], &["validate", "health"]),
    (&["keygen"], &["generate", "keys generate"]),
    (&["sim", "simulate"], &["lab", "run"]),
];

/// Like [`COMMANDS`], for long flags. A suggestion may include the flag's value.
const FLAGS: &[(&[&str], &[&str])] = &[
    (&["name", "node", "node-name", "id", "hostname"], &["node", "agent"]),
    (&["seed", "seeds", "peer", "peers", "retry-join", "connect"], &["join"]),
    (&["listen", "port", "host", "addr", "address"], &["bind", "address", "agent"]),
    (&["http-addr", "rpc-addr", "api", "ui"], &["http", "agent"]),
    (&["dir", "data", "storage"], &["data-dir"]),
    (&["cluster", "cluster-name"], &["label"]),
    (&["log-level"], &["log"]),
    (&["verbose", "debug"], &["log debug"]),
    (&["format"], &["output"]),
    (&["json"], &["output json"]),
];

/// Returns the innermost command that `words` name. The first word is the program.
///
/// If a command takes either arguments or a subcommand, the latter is moved in front of the global
/// options. Clap would otherwise read the `ls` of `event -o json ls` as an argument.
pub(super) fn resolve_command<'a>(root: &'a Command, words: &mut [OsString]) -> &'a Command {
    let mut command = root;
    let mut first_option = 1;
    let mut next = 1;
    while let Some(word) = words.get(next).and_then(|word| word.to_str()) {
        if let Some(length) = global_option_length(root, word) {
            next += length;
            continue;
        }
        let Some(child) = command.find_subcommand(word) else { break };
        if command.is_args_conflicts_with_subcommands_set() {
            words[first_option..=next].rotate_right(1);
        }
        command = child;
        next += 1;
        first_option = next;
    }
    command
}

/// Returns the number of words that the global option at `word` takes up, including its value.
fn global_option_length(root: &Command, word: &str) -> Option<usize> {
    root.get_arguments().filter(|option| option.is_global_set()).find_map(|option| {
        let value = match word.strip_prefix("--") {
            Some(long) => long
                .strip_prefix(option.get_long()?)
                .filter(|rest| rest.is_empty() || rest.starts_with('='))?,
            None => word.strip_prefix('-')?.strip_prefix(option.get_short()?)?,
        };
        Some(if value.is_empty() && option.get_action().takes_values() { 2 } else { 1 })
    })
}

/// If `command` has refused a known synonym, suggests the right word instead of those with a
/// similar spelling.
pub(super) fn suggest_synonym(command: &Command, error: &mut Error) {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let suggestion = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            meanings(COMMANDS, &context(ContextKind::InvalidSubcommand))
                .find(|path| path.split(' ').try_fold(command, Command::find_subcommand).is_some())
                .map(str::to_owned)
        }
        ErrorKind::UnknownArgument => {
            let guess = context(ContextKind::InvalidArg);
            meanings(FLAGS, guess.strip_prefix("--").unwrap_or_default())
                .find(|flag| has_flag(command, flag))
                .map(|flag| format!("--{flag}"))
        }
        _ => None,
    };
    let Some(suggestion) = suggestion else { return };
    error.remove(ContextKind::SuggestedSubcommand);
    if error.remove(ContextKind::SuggestedArg).is_some() {
        // The usage includes the flag that clap has suggested.
        error.remove(ContextKind::Usage);
    }
    let tip = format!("did you mean '{suggestion}'?");
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

fn meanings<'a>(table: &[(&[&str], &[&'a str])], guess: &str) -> impl Iterator<Item = &'a str> {
    let row = table.iter().find(|(guesses, _)| guesses.contains(&guess));
    row.into_iter().flat_map(|(_, meanings)| meanings.iter().copied())
}

fn has_flag(command: &Command, flag: &str) -> bool {
    let name = flag.split(' ').next();
    command.get_arguments().any(|option| option.get_long() == name && !option.is_hide_set())
}
