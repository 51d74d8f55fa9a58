//! Checks that the library's stable API gains nothing that could never be extended. CONTRIBUTING.md
//! has the rules.

use super::repository::{assert_none, files_with};

/// The items that exist already: a crate, a kind and a name on each line, once for each item with
/// that name.
const EXISTING: &str = include_str!("surface.txt");
const REEXPORT: &str = "re-export ";

fn identifier(code: &str) -> &str {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Returns whether the struct that `lines` start with has fields in braces, all of them public.
fn has_only_public_fields(lines: &[&str]) -> bool {
    let mut body = lines[1..].iter().take_while(|line| **line != "}");
    let is_private_field = |line: &&str| {
        line.starts_with("pub(") || line.split(' ').next().is_some_and(|word| word.ends_with(':'))
    };
    lines[0].ends_with('{') && !body.any(is_private_field)
}

/// Returns the crates of the workspace that a `pub use` statement exports as a whole.
fn whole_crates(statement: &str) -> impl Iterator<Item = &str> {
    statement.split("bruit_").skip(1).filter_map(|rest| {
        let (name, after) = rest.split_at(identifier(rest).len());
        (!after.starts_with("::") || after.starts_with("::*") || after.starts_with("::{self"))
            .then_some(name)
    })
}

/// Returns the exhaustive public enums and configuration structs of a source file, and its
/// re-exports of whole crates.
fn frozen_items(text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let mut found = Vec::new();
    for (i, line) in lines.iter().enumerate() {
        // An attribute may span several lines, so look back to the end of the previous item.
        let mut attributes = lines[..i]
            .iter()
            .rev()
            .take_while(|line| line.starts_with('/') || !line.ends_with([';', '{', '}']));
        if line.starts_with("pub use ") {
            let length = lines[i..].iter().position(|line| line.ends_with(';')).unwrap_or_default();
            found.extend(
                whole_crates(&lines[i..=i + length].concat())
                    .map(|name| format!("{REEXPORT}{name}")),
            );
        } else if !line.starts_with("pub ") || attributes.any(|line| *line == "#[non_exhaustive]") {
            continue;
        } else if let Some(name) = line.strip_prefix("pub enum ").map(identifier) {
            found.push(format!("enum {name}"));
        } else if let Some(name) = line.strip_prefix("pub struct ").map(identifier)
            && (name.ends_with("Config") || name.ends_with("Settings"))
            && has_only_public_fields(&lines[i..])
        {
            found.push(format!("struct {name}"));
        }
    }
    found
}

#[test]
fn stable_api_gains_no_exhaustive_type_and_no_whole_crate() {
    let files = files_with(&["rs"]);
    let (mut crates, mut existing) =
        (vec!["bruit".to_owned()], EXISTING.lines().collect::<Vec<_>>());
    let (mut new, mut scanned) = (Vec::new(), 0);
    while let Some(krate) = crates.get(scanned).cloned() {
        scanned += 1;
        let sources = files.iter().filter(|file| file.is_source() && file.krate() == Some(&krate));
        for item in sources.flat_map(|file| frozen_items(&file.text)) {
            if let Some(name) =
                item.strip_prefix(REEXPORT).filter(|name| !crates.iter().any(|known| known == name))
            {
                crates.push(name.into());
            }
            let entry = format!("{krate} {item}");
            match existing.iter().position(|known| *known == entry) {
                Some(index) => _ = existing.swap_remove(index),
                None => new.push(entry),
            }
        }
    }
    assert_none(
        "make these private or `#[non_exhaustive]`, and re-export items by name instead of whole \
         crates",
        &new,
    );
    assert_none(
        "entries of surface.txt that no longer exist",
        &existing.into_iter().map(str::to_owned).collect::<Vec<_>>(),
    );
}

#[test]
fn frozen_items_are_detected() {
    let frozen = "pub enum A {}\npub struct Config {\n/// B\npub b: u8,\n}\npub use {\nbruit_c as \
                  c,\nbruit_d::*,\n};";
    assert_eq!(frozen_items(frozen), ["enum A", "struct Config", "re-export c", "re-export d"]);
    let extensible = "#[non_exhaustive]\n#[derive(Debug)]\npub enum A {}\npub(crate) enum B \
                      {}\npub struct Settings {\npub a: u8,\nb: u8,\n}\npub use bruit_c::Item;";
    assert_eq!(frozen_items(extensible), [""; 0]);
    let wrapped = "#[non_exhaustive]\n#[derive(\nDebug,\n)]\npub enum A {}\n\
                   pub struct Config {\n#[serde(\ndefault\n)]\npub b:\nc::D,\n}";
    assert_eq!(frozen_items(wrapped), ["struct Config"]);
}
