//! The handlers that the command line or a file defines.

use crate::cli::{EventFilter, HandleOptions, MAX_QUEUE};
use crate::client::Failure;
use crate::client::print::sanitize;
use crate::client::process::program;
use crate::exit;
use bruit_daemon::settings::document::{self, Item};
use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Each handler takes up to two of the agent's streams and about eight file descriptors, of the
/// usual 1,024.
const MAX_HANDLERS: usize = 64;
const MAX_NAME: usize = 64;
const TABLE: &str = "a table [handlers.NAME] with `filter` and `command`";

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

pub(super) fn handlers(options: &HandleOptions) -> Result<Vec<Handler>, Failure> {
    let Some(path) = &options.file else {
        let filter = options.filter.clone().expect("required without --file");
        program::check(&options.command)
            .map_err(|why| Failure::new(exit::BAD_CONFIG, format!("bruit: {why}")))?;
        return Ok(vec![Handler::new(
            &filter.text.clone(),
            filter,
            options.command.clone(),
            options,
        )]);
    };
    let unusable = |path: &Path, why: String| {
        Failure::new(exit::BAD_CONFIG, format!("bruit: cannot use {}: {why}", path.display()))
    };
    let handlers =
        document::read(path, |file| from_file(file, options)).map_err(|why| unusable(path, why))?;
    if let Some(directory) = &options.cursor_dir {
        std::fs::create_dir_all(directory)
            .map_err(|error| unusable(directory, error.to_string()))?;
    }
    Ok(handlers)
}

fn from_file(file: Item<'_>, options: &HandleOptions) -> Result<Vec<Handler>, String> {
    let [handlers] = file.fields(["handlers"], TABLE)?;
    let entries = handlers.map(|table| table.entries(TABLE)).transpose()?.unwrap_or_default();
    match entries.len() {
        0 => return Err(format!("it defines no handler: add {TABLE}")),
        1..=MAX_HANDLERS => {}
        count => {
            return Err(format!("it defines {count} handlers, but the limit is {MAX_HANDLERS}"));
        }
    }
    let convert = |entry: Item<'_>| {
        from_entry(entry, options).map_err(|why| format!("handler {:?}: {why}", entry.key))
    };
    entries.into_iter().map(convert).collect()
}

fn from_entry(entry: Item<'_>, options: &HandleOptions) -> Result<Handler, String> {
    let name = entry.key;
    if !(1..=MAX_NAME).contains(&name.len())
        || !name.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c))
    {
        return Err(format!(
            "the name is used for a file, so it must be 1 to {MAX_NAME} bytes of letters, digits, \
             `-`, `_` and `.`"
        ));
    }
    let [filter, command, timeout, max_age, skip_late, queue] =
        entry.fields(["filter", "command", "timeout", "max_age", "skip_late", "queue"], TABLE)?;
    let filter = filter.ok_or("missing field `filter`")?.list()?.join(",").parse()?;
    let command = arguments(command.ok_or("missing field `command`")?)?;
    program::check(&command)?;
    let mut handler = Handler::new(name, filter, command, options);
    handler.timeout = timeout.map_or(Ok(handler.timeout), positive_duration)?;
    handler.max_age = max_age.map(positive_duration).transpose()?.or(handler.max_age);
    handler.skips_late = skip_late.map_or(Ok(handler.skips_late), Item::switch)?;
    if let Some(queue) = queue.map(Item::integer).transpose()? {
        if !(1..=i64::from(MAX_QUEUE)).contains(&queue) {
            return Err(format!("queue is {queue}, but must be 1 to {MAX_QUEUE}"));
        }
        handler.queue = queue as usize;
    }
    handler.cursor =
        options.cursor_dir.as_ref().map(|directory| directory.join(format!("{name}.cursor")));
    Ok(handler)
}

/// A single string with a space could be a path or a command line, so it is refused.
fn arguments(command: Item<'_>) -> Result<Vec<OsString>, String> {
    let words = command.list()?;
    if !command.is_list() && words.concat().contains(char::is_whitespace) {
        return Err(command.error(
            r#"expected a list of strings, such as ["ls", "-l"]: a command runs without a shell"#,
        ));
    }
    Ok(words.into_iter().map(OsString::from).collect())
}

fn positive_duration(item: Item<'_>) -> Result<Duration, String> {
    match item.duration()? {
        Duration::ZERO => Err(item.error("it must be greater than zero")),
        duration => Ok(duration),
    }
}
