//! Suggests fixes for common mistakes in the configuration file.

use super::SETTINGS;
use super::fault::{Fault, Invalid, Location, nearest};
use super::value::same_name;
use toml::de::DeValue;

/// Suggests a fix for a common syntax error in the line that contains offset `at`.
pub(super) fn remedy(text: &str, at: usize) -> Option<String> {
    let begin = text.get(..at)?.rfind('\n').map_or(0, |i| i + 1);
    let line = text[begin..].lines().next()?;
    match line.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
        Some('“' | '”' | '„' | '‘' | '’' | '«' | '»') => {
            return Some(
                "the line contains typographic quotes: replace them with ASCII quotes".into(),
            );
        }
        Some(c) if c.is_whitespace() => {
            return Some(
                "the line contains a non-ASCII space: replace it with a plain space".into(),
            );
        }
        _ => {}
    }
    if line.trim_start().starts_with("```") {
        return Some(
            "remove this line: it is a Markdown code fence that was copied with the settings"
                .into(),
        );
    }
    let (key, raw) = line.split_once(['=', ':'])?;
    let raw = raw.split('#').next().unwrap_or_default().trim();
    let plain = raw.strip_prefix('[').and_then(|raw| raw.strip_suffix(']'));
    let raw = match plain {
        _ if raw.contains(['"', '\'']) => return None,
        Some(items) => {
            format!(
                "[{}]",
                items
                    .split(',')
                    .map(|item| format!("\"{}\"", item.trim()))
                    .collect::<Vec<_>>()
                    .join(", ")
            )
        }
        None => format!(
            "\"{}\"",
            raw.chars()
                .next()
                .filter(|c| c.is_alphanumeric() || "/.~".contains(*c))
                .map(|_| raw)?
        ),
    };
    Some(format!("strings must be quoted: write `{} = {raw}`", key.trim()))
}

pub(super) fn unknown(word: &str, at: Location) -> Fault {
    let names = || SETTINGS.iter().map(|k| k.name);
    let first_in_section = names()
        .filter_map(|name| name.split_once('.'))
        .find(|(section, _)| same_name(section, word));
    let key = word.split_once('.').map_or(word, |(_, key)| key);
    let help = first_in_section
        .map(|(section, key)| {
            format!(
                "`{section}` is a section: write `[{section}]`, and keys such as `{key}` below it"
            )
        })
        .or_else(|| misplaced(key))
        .or_else(|| nearest(word, names()).map(|near| format!("did you mean `{near}`?")))
        .unwrap_or_else(|| {
            format!("the valid keys are {}", names().collect::<Vec<_>>().join(", "))
        });
    Fault { message: format!("unknown key `{word}`"), at, help: Some(help) }
}

fn is_top_level(key: &str) -> bool {
    SETTINGS.iter().any(|setting| !setting.name.contains('.') && same_name(setting.name, key))
}

/// Returns an error if an entry of `table`, which takes any name, has that of a setting or of one
/// of the enclosing table's `fields`.
pub(super) fn misplaced_entry(
    table: &str,
    key: &str,
    value: &DeValue<'_>,
    fields: &[&str],
) -> Option<Invalid> {
    let (name, place) = if fields.iter().any(|field| same_name(field, key)) {
        (key.to_owned(), "this table's header")
    } else {
        let dotted = value.as_table().into_iter().flatten();
        let dotted = dotted.map(|(inner, _)| format!("{key}.{}", inner.get_ref()));
        let mut names = [key.to_owned()].into_iter().chain(dotted);
        let is_setting = |name: &String| SETTINGS.iter().any(|it| same_name(it.name, name));
        (names.find(is_setting)?, "the first [table]")
    };
    let message = format!("`{name}` is a setting, but here it would be an entry of `{table}`");
    let help = format!(
        "move it above {place}; for an entry of that name, replace this table with the line \
         `{table} = {{ {name} = \"...\" }}`"
    );
    Some(Invalid { message, help: Some(help) })
}

/// Returns where a key belongs that is unknown in its table, if it is a setting of another one.
pub(crate) fn misplaced(key: &str) -> Option<String> {
    if is_top_level(key) {
        return Some(format!(
            "`{key}` is a top-level setting: move it above the first [table] of the agent's settings"
        ));
    }
    let tables: Vec<String> = SETTINGS
        .iter()
        .filter_map(|setting| setting.name.split_once('.'))
        .filter(|(_, name)| same_name(name, key))
        .map(|(section, _)| format!("`[{section}]`"))
        .collect();
    (!tables.is_empty()).then(|| format!("`{key}` belongs in the table {}", tables.join(" or ")))
}
