//! Keeps the central protocols split into parts, as ARCHITECTURE.md describes.

use bruit_lints::{TextFile, assert_none, files_with};
use std::collections::{BTreeMap, BTreeSet};

/// The crates that consist of parts, each with the type that holds the parts.
const PROTOCOLS: [(&str, &str); 3] =
    [("swim", "Swim"), ("kv-store", "Kv"), ("endpoint-state", "State")];
/// The largest size of any type in those crates.
const LIMIT: Size = Size { methods: 100, files: 8 };
/// The size of the stack's `Protocols`. Lower it when that shrinks.
const STACK_LIMIT: Size = Size { methods: 140, files: 24 };

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Size {
    methods: usize,
    /// The number of files with an `impl` block for the type.
    files: usize,
}

impl Size {
    fn exceeds(self, limit: Size) -> bool {
        self.methods > limit.methods || self.files > limit.files
    }
}

fn sources(krate: &str) -> Vec<TextFile> {
    let mut files = files_with(&["rs"]);
    files.retain(|file| file.is_source() && file.crate_folder_name() == Some(krate));
    assert!(!files.is_empty(), "no crate is in a folder {krate}");
    files
}

/// Returns the type of each `impl` block outside inline modules, and the number of its functions.
/// The text must be formatted.
fn impl_blocks(text: &str) -> Vec<(&str, usize)> {
    let is_function = |line: &&str| {
        let Some(item) = line.strip_prefix("    ") else { return false };
        !item.starts_with([' ', '/']) && item.split(' ').any(|word| word == "fn")
    };
    let blocks = text.split("\nimpl").skip(1).filter_map(|block| {
        let (header, body) = block.split_once('{')?;
        let body = if body.starts_with('}') { "" } else { body.split("\n}").next()? };
        Some((implementor(header)?, body.lines().filter(is_function).count()))
    });
    blocks.collect()
}

/// Returns the name of the type in what follows `impl`.
fn implementor(header: &str) -> Option<&str> {
    let mut depth = 0;
    let is_separator = |c: char| {
        depth += i32::from(c == '<') - i32::from(c == '>');
        depth > 0 || !(c.is_alphanumeric() || c == '_')
    };
    header
        .split(is_separator)
        .take_while(|word| *word != "where")
        .filter(|it| !it.is_empty())
        .last()
}

fn sizes(files: &[TextFile]) -> BTreeMap<&str, Size> {
    let mut sizes = BTreeMap::<&str, Size>::new();
    for file in files {
        let mut seen = BTreeSet::new();
        for (name, methods) in impl_blocks(&file.text) {
            let size = sizes.entry(name).or_default();
            size.methods += methods;
            size.files += usize::from(seen.insert(name));
        }
    }
    sizes
}

#[test]
fn no_type_of_a_central_protocol_is_large() {
    let mut large = Vec::new();
    for (krate, protocol) in PROTOCOLS {
        let files = sources(krate);
        let sizes = sizes(&files);
        assert!(sizes.contains_key(protocol), "{krate} has no type {protocol}");
        for (name, size) in sizes.iter().filter(|(_, size)| size.exceeds(LIMIT)) {
            large.push(format!("{krate}: {name} has {size:?}"));
        }
    }
    assert_none(&format!("extract a part from a type that exceeds {LIMIT:?}"), &large);
}

#[test]
fn no_part_borrows_its_protocol() {
    let mut found = Vec::new();
    for (krate, protocol) in PROTOCOLS {
        // The protocol's own module has the name of its type.
        let own_module = format!("/src/{}", protocol.to_lowercase());
        let is_part = |file: &&TextFile| {
            !file.path.ends_with(&format!("{own_module}.rs"))
                && !file.path.contains(&format!("{own_module}/"))
        };
        for file in sources(krate).iter().filter(is_part) {
            let without_tests = file.text.lines().take_while(|line| *line != "mod tests {");
            for (index, line) in without_tests.enumerate() {
                let code = line.split("//").next().unwrap_or_default();
                if referents(code).any(|name| name == protocol) {
                    found.push(format!("{}:{}", file.path, index + 1));
                }
            }
        }
    }
    assert_none("a part takes evidence, not a reference to its protocol", &found);
}

/// Returns the name that follows each `&`, and its lifetime and `mut`.
fn referents(code: &str) -> impl Iterator<Item = &str> {
    code.split('&').skip(1).filter_map(|rest| {
        let path = rest.split(' ').find(|word| !word.starts_with('\'') && *word != "mut")?;
        path.trim_start_matches("crate::").split(|c: char| !c.is_alphanumeric()).next()
    })
}

#[test]
fn protocols_of_the_stack_does_not_grow() {
    let size = sizes(&sources("stacks"))["Protocols"];
    assert!(!size.exceeds(STACK_LIMIT), "put new logic into a feature: Protocols has {size:?}");
}

#[test]
fn methods_and_references_are_recognised() {
    let text = "
impl Marker for Empty {}
impl<'a, T: Into<u8>> From<T> for Part<'a> {
    /// Not a fn of its own.
    pub(crate) const fn one() {
        fn nested() {}
    }
    fn two() {}
}
fn free() {}";
    assert_eq!(impl_blocks(text), [("Empty", 0), ("Part", 2)]);
    assert!(referents("a: &Kv, b: &'a mut crate::Swim)").eq(["Kv", "Swim"]));
}
