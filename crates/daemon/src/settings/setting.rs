use super::Settings;
use super::fault::Invalid;

/// How a setting is written in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// `"text"`.
    Text,
    /// `"text"`, one of some words; a switch is one, too.
    Word,
    /// `["text", ...]`.
    List,
    /// `1` or `1.5`.
    Number,
    /// `{ key = "text", ... }`.
    Table,
    /// `{ key = { type = "text", ... }, ... }`, in the file alone.
    Schemas,
}

/// Takes a value, and leaves its texts as settings write them.
type Apply = fn(&mut Settings, &mut Vec<String>) -> Result<(), Invalid>;

/// One setting.
#[derive(Debug)]
pub(crate) struct Setting {
    /// Its key in the file.
    pub(crate) name: &'static str,
    pub(super) shape: Shape,
    pub(super) apply: Apply,
    /// Its flag, and what `--help` calls the value.
    pub(super) flag: Option<(&'static str, &'static str)>,
    pub(super) default: Option<&'static str>,
    /// Its bounds, in words.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test prints the manual's table"))]
    pub(super) takes: &'static str,
    /// Takes it over from settings that were read again. Without this a change needs a restart.
    pub(crate) reload: Option<fn(&mut Settings, &Settings)>,
    pub(super) help: &'static str,
}

impl Setting {
    pub(super) const fn new(name: &'static str, shape: Shape, apply: Apply) -> Setting {
        Setting { name, shape, apply, flag: None, default: None, takes: "", reload: None, help: "" }
    }
    pub(super) const fn flag(self, flag: &'static str, value: &'static str) -> Setting {
        Setting { flag: Some((flag, value)), ..self }
    }
    pub(super) const fn default(self, text: &'static str) -> Setting {
        Setting { default: Some(text), ..self }
    }
    pub(super) const fn takes(self, takes: &'static str) -> Setting {
        Setting { takes, ..self }
    }
    pub(super) const fn reloads(self, reload: fn(&mut Settings, &Settings)) -> Setting {
        Setting { reload: Some(reload), ..self }
    }
    pub(super) const fn help(self, help: &'static str) -> Setting {
        Setting { help, ..self }
    }

    /// Its variable of the environment, without the prefix; schemas have none.
    pub(super) fn variable(&self) -> Option<String> {
        (self.shape != Shape::Schemas).then(|| self.name.replace('.', "_"))
    }
}
