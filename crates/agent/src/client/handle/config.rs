//! The handlers that the command line or a file defines.

use crate::cli::{EventFilter, HandleOptions, MAX_QUEUE, positive_duration};
use crate::client::Failure;
use crate::client::print::sanitize;
use crate::client::process::program;
use bruit::text::Text;
use bruit_daemon::BAD_CONFIG;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Each handler takes up to two of the agent's streams and about eight file descriptors, of the
/// usual 1,024.
const MAX_HANDLERS: usize = 64;
const MAX_NAME: usize = 64;

/// A command and the events for which it runs.
pub(super) struct Handler {
    /// The name in the file, or else the filter.
    pub(super) name: String,
    pub(super) filter: EventFilter,
    pub(super) command: Vec<OsString>,
    pub(super) timeout: Duration,
    pub(super) max_age: Option<Duration>,
    pub(super) skips_late: bool,
    /// The capacity of the queue.
    pub(super) queue: usize,
    pub(super) cursor: Option<PathBuf>,
}

impl Handler {
    fn new(
        name: &str,
        filter: EventFilter,
        command: Vec<OsString>,
        options: &HandleOptions,
    ) -> Handler {
        let HandleOptions { timeout, max_age, skip_late: skips_late, queue, .. } = *options;
        Handler {
            name: name.into(),
            filter,
            command,
            timeout,
            max_age,
            skips_late,
            queue: queue as usize,
            cursor: options.cursor.clone(),
        }
    }

    pub(super) fn tracks_members(&self) -> bool {
        !self.filter.members.is_empty()
    }

    /// Logs a message, which may contain text from other nodes.
    pub(super) fn log(&self, message: impl Display) {
        eprintln!("bruit: {}", sanitize(&format!("[{}] {message}", self.name)));
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct HandlerFile {
    #[serde(default)]
    handlers: BTreeMap<String, Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table [handlers.NAME] with `filter` and `command`")]
struct Entry {
    filter: String,
    command: Arguments,
    timeout: Option<String>,
    max_age: Option<String>,
    skip_late: Option<bool>,
    queue: Option<u32>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = r#"expected a list of strings, such as ["ls", "-l"]: a command runs without a shell"#
)]
enum Arguments {
    List(Vec<String>),
}

pub(super) fn handlers(options: &HandleOptions) -> Result<Vec<Handler>, Failure> {
    let Some(path) = &options.file else {
        let filter = options.filter.clone().expect("required without --file");
        program::check(&options.command)
            .map_err(|why| Failure::new(BAD_CONFIG, format!("bruit: {why}")))?;
        return Ok(vec![Handler::new(
            &filter.text.clone(),
            filter,
            options.command.clone(),
            options,
        )]);
    };
    let unusable = |path: &Path, why: String| {
        Failure::new(BAD_CONFIG, format!("bruit: cannot use {}: {why}", path.display()))
    };
    let handlers = read_file(path, options).map_err(|why| unusable(path, why))?;
    if let Some(directory) = &options.cursor_dir {
        std::fs::create_dir_all(directory)
            .map_err(|error| unusable(directory, error.to_string()))?;
    }
    Ok(handlers)
}

fn read_file(path: &Path, options: &HandleOptions) -> Result<Vec<Handler>, String> {
    let Text { text, invalid_offsets } =
        Text::read(&std::fs::read(path).map_err(|error| error.to_string())?);
    if !invalid_offsets.is_empty() {
        return Err("the text is neither UTF-8 nor UTF-16: save the file as UTF-8".into());
    }
    let file: HandlerFile =
        toml::from_str(&text).map_err(|error| error.to_string().trim_end().to_owned())?;
    match file.handlers.len() {
        0 => {
            return Err("it defines no handler: add a table [handlers.NAME] with `filter` and \
                        `command`"
                .into());
        }
        1..=MAX_HANDLERS => {}
        count => {
            return Err(format!("it defines {count} handlers, but the limit is {MAX_HANDLERS}"));
        }
    }
    let convert = |(name, entry): (String, Entry)| {
        from_entry(&name, entry, options).map_err(|why| format!("handler {name:?}: {why}"))
    };
    file.handlers.into_iter().map(convert).collect()
}

fn from_entry(name: &str, entry: Entry, options: &HandleOptions) -> Result<Handler, String> {
    if !(1..=MAX_NAME).contains(&name.len())
        || !name.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c))
    {
        return Err(format!(
            "the name is used for a file, so it must be 1 to {MAX_NAME} bytes of letters, digits, \
             `-`, `_` and `.`"
        ));
    }
    let Arguments::List(arguments) = entry.command;
    let mut handler = Handler::new(
        name,
        entry.filter.parse()?,
        arguments.into_iter().map(OsString::from).collect(),
        options,
    );
    program::check(&handler.command)?;
    if let Some(text) = entry.timeout {
        handler.timeout = positive_duration(&text).map_err(|why| format!("timeout: {why}"))?;
    }
    if let Some(text) = entry.max_age {
        handler.max_age = Some(positive_duration(&text).map_err(|why| format!("max_age: {why}"))?);
    }
    handler.skips_late = entry.skip_late.unwrap_or(handler.skips_late);
    match entry.queue {
        Some(queue @ 1..=MAX_QUEUE) => handler.queue = queue as usize,
        Some(queue) => return Err(format!("queue is {queue}, but must be 1 to {MAX_QUEUE}")),
        None => {}
    }
    handler.cursor =
        options.cursor_dir.as_ref().map(|directory| directory.join(format!("{name}.cursor")));
    Ok(handler)
}
