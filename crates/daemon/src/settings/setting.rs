use super::Settings;
use super::fault::Invalid;

/// The TOML type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// A string: `"text"`.
    Text,
    /// A keyword from a fixed set, written as a string. A boolean selects the keyword that means on or off.
    Word,
    /// An array of strings: `["text", ...]`.
    List,
    /// A number: `1` or `1.5`.
    Number,
    /// A table of strings: `{ key = "text", ... }`.
    Table,
    /// A table of schemas, which only the file can set: `{ key = { type = "text", ... }, ... }`.
    Schemas,
    /// A table of services, which only the file can set: `{ name = { port = 80, ... }, ... }`.
    Services,
    /// A table of tokens, which only the file can set: `{ name = { hash = "text", scopes = ["text", ...] }, ... }`.
    Tokens,
}

impl Shape {
    /// Returns whether the setting is a table of tables, each of which is a value with its own origin.
    pub(crate) fn is_tables(self) -> bool {
        matches!(self, Shape::Schemas | Shape::Services | Shape::Tokens)
    }
}

/// Parses a value into the settings, and rewrites its strings in canonical form.
type Apply = fn(&mut Settings, &mut Vec<String>) -> Result<(), Invalid>;

/// The definition of one setting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    /// The key in the configuration file.
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    pub(crate) apply: Apply,
    /// The command-line flag, and the placeholder for its value in `--help`.
    pub(crate) flag: Option<(&'static str, &'static str)>,
    pub(crate) default: Option<&'static str>,
    /// A description of the accepted values, for the manual.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test prints the manual's table"))]
    pub(crate) takes: &'static str,
    /// Copies the value from reloaded settings. If `None`, a change requires a restart.
    pub(crate) reload: Option<fn(&mut Settings, &Settings)>,
    pub(crate) help: &'static str,
}

impl Setting {
    pub(crate) const fn new(name: &'static str, shape: Shape, apply: Apply) -> Setting {
        Setting { name, shape, apply, flag: None, default: None, takes: "", reload: None, help: "" }
    }
    pub(crate) const fn flag(self, flag: &'static str, value: &'static str) -> Setting {
        Setting { flag: Some((flag, value)), ..self }
    }
    pub(crate) const fn default(self, text: &'static str) -> Setting {
        Setting { default: Some(text), ..self }
    }
    pub(crate) const fn takes(self, takes: &'static str) -> Setting {
        Setting { takes, ..self }
    }
    pub(crate) const fn reloads(self, reload: fn(&mut Settings, &Settings)) -> Setting {
        Setting { reload: Some(reload), ..self }
    }
    pub(crate) const fn help(self, help: &'static str) -> Setting {
        Setting { help, ..self }
    }

    /// Returns the name of the environment variable, in lower case and without the prefix. A table of tables has none.
    pub(crate) fn variable(&self) -> Option<String> {
        (!self.shape.is_tables()).then(|| self.name.replace('.', "_"))
    }
}
