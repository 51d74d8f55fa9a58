use super::Settings;
use super::fault::Invalid;
use serde_json::{Map, Value};

/// The TOML type of a setting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    /// A string: `"text"`.
    Text,
    /// A keyword from a fixed set, written as a string. A boolean selects the keyword that means on
    /// or off.
    Word,
    /// An array of strings: `["text", ...]`.
    List,
    /// A number: `1` or `1.5`.
    Number,
    /// A table of strings: `{ key = "text", ... }`.
    Table,
    /// A table of tables, which only the file can set: `{ name = { field = 1, ... }, ... }`.
    Tables(&'static Tables),
}

impl Shape {
    /// Returns whether the setting is a table of tables, each of which is a value with its own
    /// origin.
    pub(crate) fn is_tables(self) -> bool {
        matches!(self, Shape::Tables(_))
    }
}

/// How the tables of a setting are read and listed. The setting must be reloadable.
///
/// Its parser runs once for each table, and gets the table's name followed by its fields as
/// `field=value`.
#[derive(Debug)]
pub(crate) struct Tables {
    /// What the setting expects, and the name of a table, for the message about a wrong type. The
    /// tables in a list have no name.
    pub(crate) expected: &'static str,
    pub(crate) example: &'static str,
    /// The fields of a table, in display order.
    pub(crate) fields: &'static [&'static str],
    /// Returns the shape of a field. A `Number` may also be a string or a list. Each item of a list
    /// or table repeats the field.
    pub(crate) field_shape: fn(&str) -> Shape,
    /// Returns the fields of each table by its name, as they appear in the file.
    pub(crate) list: fn(&Settings) -> Map<String, Value>,
    /// Whether the JSON listing has the setting even if there is no table.
    pub(crate) is_listed_if_empty: bool,
    /// More tables than this are certain to be refused.
    pub(crate) max: usize,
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
    /// Compares what was read from the file that the setting names, which can change while the path
    /// stays the same.
    pub(crate) same_contents: Option<fn(&Settings, &Settings) -> bool>,
    /// Whether the values are TCP addresses on which the agent listens.
    pub(crate) is_listener: bool,
    /// Whether that listener serves an API, to which TLS and tokens apply.
    pub(crate) is_api: bool,
    /// Whether listings show a list of one item as a string, because earlier releases took only
    /// that.
    pub(crate) was_text: bool,
    pub(crate) help: &'static str,
}

impl Setting {
    pub(crate) const fn new(name: &'static str, shape: Shape, apply: Apply) -> Setting {
        Setting {
            name,
            shape,
            apply,
            flag: None,
            default: None,
            takes: "",
            reload: None,
            same_contents: None,
            is_listener: false,
            is_api: false,
            was_text: false,
            help: "",
        }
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
    pub(crate) const fn compares(self, same_contents: fn(&Settings, &Settings) -> bool) -> Setting {
        Setting { same_contents: Some(same_contents), ..self }
    }
    pub(crate) const fn listens(self) -> Setting {
        Setting { is_listener: true, ..self }
    }
    pub(crate) const fn serves_api(self) -> Setting {
        Setting { is_listener: true, is_api: true, ..self }
    }
    pub(crate) const fn formerly_text(self) -> Setting {
        Setting { was_text: true, ..self }
    }
    pub(crate) const fn help(self, help: &'static str) -> Setting {
        Setting { help, ..self }
    }

    /// Returns the name of the environment variable, in lower case and without the prefix. A table
    /// of tables has none.
    pub(crate) fn variable(&self) -> Option<String> {
        (!self.shape.is_tables()).then(|| self.name.replace('.', "_"))
    }
}
