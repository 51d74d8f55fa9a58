//! Reads the TOML configuration file.

use super::advice::{misplaced_entry, remedy, unknown};
use super::fault::{Fault, Faults, Location};
use super::secrets::{find_private_key, without_header_values};
use super::text::read_text;
use super::value::{normalize_number, same_name, tag};
use super::{Layer, Origin, SETTINGS, Setting, Shape, Tables, Value};
use std::ops::Range;
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Reads the file, and adds its errors to `faults`. If the agent already has settings from the file
/// (`had_settings`), an empty file is an error.
pub(super) fn read(path: &Path, had_settings: bool, faults: &mut Faults) -> Layer {
    let name = path.display().to_string();
    let (message, help) = match read_text(path) {
        Err(error) => (format!("cannot read the file: {error}"), None),
        Ok(text) => {
            // A write to a full disk can leave a file empty.
            if !(had_settings && text.trim().is_empty()) {
                return parse(&name, &text, faults);
            }
            let help = "restore the file: a full disk or a failed template may have truncated it; \
                        to use the defaults, put a comment in the file";
            (
                "the file is empty, but the running agent has settings from it".into(),
                Some(help.into()),
            )
        }
    };
    faults.add(Fault { message, at: Location::File(name), help });
    Vec::new()
}

fn parse(path: &str, text: &str, faults: &mut Faults) -> Layer {
    let (table, errors) = DeTable::parse_recoverable(text);
    let shown = &without_header_values(text);
    let locate = |span: Range<usize>| Location::span(path, shown, span);
    // Each line of the key would be quoted in an error of its own, where it cannot be recognised.
    if let Some(start) = find_private_key(text)
        && !errors.is_empty()
    {
        let help = Some("keep the key in a file of its own, and set tls_key to its path".into());
        faults.add(Fault {
            message: "the file contains a private key".into(),
            at: locate(start..start),
            help,
        });
        return Vec::new();
    }
    for error in &errors {
        if faults.is_full() {
            break;
        }
        let span = error.span().unwrap_or(0..0);
        let help = remedy(shown, span.start);
        faults.add(Fault { message: error.message().replace('\n', ", "), at: locate(span), help });
    }
    let mut parser =
        Parser { path, text, shown, is_valid_toml: errors.is_empty(), faults, layer: Vec::new() };
    parser.table("", table.get_ref());
    parser.layer.sort_by_key(|(_, value)| value.at.line());
    parser.layer
}

/// Converts a parsed TOML document to a layer of settings, and collects the errors.
struct Parser<'a> {
    path: &'a str,
    text: &'a str,
    /// The text that errors may quote, which has the same offsets.
    shown: &'a str,
    /// Whether the file is valid TOML. If it is not, errors that may be caused by the bad syntax
    /// are suppressed.
    is_valid_toml: bool,
    faults: &'a mut Faults,
    layer: Layer,
}

impl Parser<'_> {
    /// Reads the keys of a table. `section` is the prefix of their setting names.
    fn table(&mut self, section: &str, table: &DeTable<'_>) {
        let mut all: Vec<_> = table.iter().collect();
        all.sort_by_key(|(word, _)| word.span().start);
        for (word, value) in all {
            if self.faults.is_full() {
                return;
            }
            let name = format!("{section}{}", word.get_ref());
            let at = self.at(word.span());
            match (SETTINGS.iter().find(|k| same_name(k.name, &name)), value.get_ref()) {
                (Some(key @ Setting { shape: Shape::Tables(tables), .. }), DeValue::Table(all)) => {
                    self.tables(key, tables, all)
                }
                (Some(key @ Setting { shape: Shape::Table, .. }), DeValue::Table(all)) => {
                    self.tags(key, all, value, &at)
                }
                (Some(key), _) => self.key(key, value, &at),
                (None, DeValue::Table(all)) if is_section(&name) => {
                    self.table(&format!("{name}."), all)
                }
                // Recovery from a syntax error can produce empty keys that the user never wrote.
                (None, _) if self.is_valid_toml || !word.get_ref().is_empty() => {
                    self.faults.add(unknown(&name, at))
                }
                (None, _) => {}
            }
        }
    }

    /// This takes time in proportion to the size of the file, so errors that are not reported get
    /// no exact location.
    fn at(&self, span: Range<usize>) -> Location {
        if self.faults.is_full() {
            return Location::File(self.path.into());
        }
        Location::span(self.path, self.shown, span)
    }

    fn key(&mut self, key: &'static Setting, value: &Spanned<DeValue<'_>>, word: &Location) {
        let origin = Origin::File { path: self.path.into(), line: word.line() };
        let at = self.at(value.span());
        if let Some((_, first)) = self.layer.iter().find(|x| x.0.name == key.name) {
            let message = format!("`{}` is set twice, with different spellings", key.name);
            let help = Some(format!("it is also set at {}: remove one", first.at));
            return self.faults.add(Fault { message, at: word.clone(), help });
        }
        match texts(self.text, key.shape, value) {
            Some(texts) => self.layer.push((key, Value { texts, origin, at })),
            None => self.wrong_type(key.name, key.shape, value),
        }
    }

    /// Reads the tags as a single value. Each invalid tag is reported at its own location.
    fn tags(
        &mut self,
        key: &'static Setting,
        all: &DeTable<'_>,
        value: &Spanned<DeValue<'_>>,
        word: &Location,
    ) {
        self.refuse_settings(key.name, value, &[]);
        let mut texts = Vec::new();
        self.tag("", all, &mut texts);
        let origin = Origin::File { path: self.path.into(), line: word.line() };
        self.layer.push((key, Value { texts, origin, at: self.at(value.span()) }));
    }

    /// Reports the settings in a table that takes any name. A line that is appended to the file
    /// ends up below the last header, where it would be ignored and published. `fields` are those
    /// of the enclosing table.
    fn refuse_settings(&mut self, table: &str, value: &Spanned<DeValue<'_>>, fields: &[&str]) {
        let has_header = self.text.get(value.span()).is_some_and(|text| text.starts_with('['));
        for (word, value) in value.get_ref().as_table().into_iter().flatten() {
            match misplaced_entry(table, word.get_ref(), value.get_ref(), fields) {
                Some(invalid) if has_header => self.faults.add(invalid.at(self.at(word.span()))),
                _ => self.refuse_settings(table, value, fields),
            }
        }
    }

    /// Appends the tags of a table to `texts`. A dotted key becomes a tag name that contains a dot.
    fn tag(&mut self, before: &str, all: &DeTable<'_>, texts: &mut Vec<String>) {
        for (word, value) in all {
            let name = format!("{before}{}", word.get_ref());
            if let DeValue::Table(all) = value.get_ref() {
                self.tag(&format!("{name}."), all, texts);
                continue;
            }
            let start = tag(&name, "");
            let message = match scalar_text(self.text, value) {
                _ if name.is_empty() => "a tag name must not be empty".into(),
                // TOML itself refuses any other repeated key.
                _ if name.contains('.') && texts.iter().any(|text| text.starts_with(&start)) => {
                    format!("the tag `{name}` is set twice")
                }
                Some(text) => {
                    texts.push(start + &text);
                    continue;
                }
                None => {
                    self.wrong_type(&name, Shape::Text, value);
                    continue;
                }
            };
            self.faults.add(Fault { message, at: self.at(word.span()), help: None });
        }
    }

    /// Reads each table as a separate value with its own location. It holds the name, then the
    /// fields as `field=value`.
    fn tables(&mut self, key: &'static Setting, tables: &Tables, all: &DeTable<'_>) {
        // The setting refuses the first table beyond its limit.
        for (name, value) in all.iter().take(tables.max.saturating_add(1)) {
            let Some(fields) = value.get_ref().as_table() else {
                self.wrong_type(key.name, key.shape, value);
                continue;
            };
            let mut texts = vec![name.get_ref().to_string()];
            texts.extend(self.fields(tables, fields));
            let at = self.at(name.span());
            self.layer.push((
                key,
                Value {
                    texts,
                    origin: Origin::File { path: self.path.into(), line: at.line() },
                    at,
                },
            ));
        }
    }

    /// Returns the fields of a table as `field=value`.
    fn fields(&mut self, tables: &Tables, fields: &DeTable<'_>) -> Vec<String> {
        let mut texts = Vec::new();
        for (field, value) in fields {
            let field = field.get_ref();
            // The setting reports an unknown field, which has no type to expect.
            if !is_scalar(value.get_ref())
                && !tables.fields.iter().any(|known| same_name(known, field))
            {
                texts.push(format!("{field}="));
                continue;
            }
            let shape = (tables.field_shape)(field);
            if matches!(shape, Shape::Table) {
                self.refuse_settings(field, value, tables.fields);
            }
            let values = self.field(field, shape, value);
            texts.extend(values.into_iter().map(|text| format!("{field}={text}")));
        }
        texts
    }

    /// Returns the fields of a list of tables as `index=field=value`. Each table begins with its
    /// index alone.
    fn list_of_tables(
        &mut self,
        tables: &Tables,
        items: &[Spanned<DeValue<'_>>],
    ) -> Option<Vec<String>> {
        let mut texts = Vec::new();
        for (index, item) in items.iter().enumerate() {
            texts.push(index.to_string());
            texts.extend(
                self.fields(tables, item.get_ref().as_table()?)
                    .into_iter()
                    .map(|field| format!("{index}={field}")),
            );
        }
        Some(texts)
    }

    /// Returns the values of one field of a table.
    fn field(&mut self, name: &str, shape: Shape, value: &Spanned<DeValue<'_>>) -> Vec<String> {
        let values = match (shape, value.get_ref()) {
            (Shape::Table, DeValue::Table(tags)) => {
                let mut values = Vec::new();
                self.tag("", tags, &mut values);
                Some(values)
            }
            (Shape::Tables(tables), DeValue::Array(items)) => self.list_of_tables(tables, items),
            (Shape::Number, DeValue::Array(items)) => {
                items.iter().map(|item| scalar_text(self.text, item)).collect()
            }
            _ => texts(self.text, shape, value),
        };
        if values.is_none() {
            self.wrong_type(name, shape, value);
        }
        values.unwrap_or_default()
    }

    fn wrong_type(&mut self, name: &str, shape: Shape, value: &Spanned<DeValue<'_>>) {
        if !self.is_valid_toml {
            return;
        }
        let raw = self.shown.get(value.span()).unwrap_or_default();
        let (expected, example) = match shape {
            Shape::Text if is_scalar(value.get_ref()) => {
                ("a string", format!("{name} = \"{raw}\""))
            }
            Shape::Text | Shape::Word => ("a string", format!("{name} = \"...\"")),
            Shape::List => ("a list of strings", format!("{name} = [\"...\"]")),
            Shape::Number => ("a number", format!("{name} = 1")),
            Shape::Table => ("a table of strings", format!("{name} = {{ key = \"value\" }}")),
            Shape::Tables(tables) if tables.example.is_empty() => {
                (tables.expected, format!("{name} = [{{ ... }}]"))
            }
            Shape::Tables(tables) => (tables.expected, format!("[{name}.{}]", tables.example)),
        };
        let message = format!("`{name}` expects {expected}, found {}", value.get_ref().type_str());
        self.faults.add(Fault {
            message,
            at: self.at(value.span()),
            help: Some(format!("write `{example}`")),
        });
    }
}

/// Returns whether `name` is a section, that is, the part before the dot in some setting's name.
fn is_section(name: &str) -> bool {
    SETTINGS.iter().any(|k| k.name.split_once('.').is_some_and(|x| same_name(x.0, name)))
}

fn is_scalar(value: &DeValue<'_>) -> bool {
    !value.is_array() && !value.is_table()
}

/// Converts a TOML value to strings. Returns `None` if its type is not valid for a setting of this
/// shape.
pub(super) fn texts(text: &str, shape: Shape, value: &Spanned<DeValue<'_>>) -> Option<Vec<String>> {
    let one = |value: &Spanned<DeValue<'_>>| match (shape, value.get_ref()) {
        (Shape::Number, DeValue::Integer(number)) => Some(normalize_number(&number.to_string())),
        (Shape::Number, DeValue::Float(number)) => Some(number.as_str().to_owned()),
        (Shape::Number, DeValue::String(raw)) => Some(raw.clone().into_owned()),
        // Only a `Word` setting can be a switch, so the other shapes reject booleans.
        (Shape::Text | Shape::List | Shape::Number, DeValue::Boolean(_)) => None,
        _ => scalar_text(text, value),
    };
    match (shape, value.get_ref()) {
        (Shape::List | Shape::Table, DeValue::Array(all)) => all.iter().map(one).collect(),
        (Shape::Table | Shape::Tables(_), _) => None,
        _ => one(value).map(|text| vec![text]),
    }
}

/// Returns a string's contents, or another scalar as it was written. Rejects `0x10` and `1_000`,
/// where the user may mean either the text or the number.
fn scalar_text(text: &str, value: &Spanned<DeValue<'_>>) -> Option<String> {
    let raw = || text.get(value.span()).map(str::to_owned);
    match value.get_ref() {
        DeValue::String(text) => Some(text.clone().into_owned()),
        DeValue::Integer(number) => raw().filter(|raw| number.radix() == 10 && !raw.contains('_')),
        DeValue::Float(_) => raw().filter(|raw| !raw.contains('_')),
        DeValue::Boolean(_) | DeValue::Datetime(_) => raw(),
        DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> (Vec<(&'static str, String)>, String) {
        let mut faults = Faults::default();
        let layer = parse("f.toml", str::from_utf8(text).unwrap(), &mut faults);
        (
            layer.into_iter().map(|(key, value)| (key.name, value.texts.join(" "))).collect(),
            faults.to_string(),
        )
    }

    #[track_caller]
    fn assert_parses(text: &str, expected: &[(&str, &str)]) {
        let (raw, errors) = read(text.as_bytes());
        assert_eq!(
            raw.iter().map(|(name, texts)| (*name, texts.as_str())).collect::<Vec<_>>(),
            expected,
            "{errors}"
        );
        assert!(errors.starts_with("0 errors"), "{errors}");
    }

    #[track_caller]
    fn assert_rejects(text: &[u8], parts: &[&str]) {
        let errors = read(text).1;
        parts.iter().for_each(|part| assert!(errors.contains(part), "{part}: {errors}"));
    }

    #[test]
    fn every_error_has_its_location() {
        let text =
            "nodee = \"a\"\nbind = true\njoin = [[1]]\nlog = \"info\"\n[tags]\nrole = \"web\"\n";
        assert_eq!(
            read(text.as_bytes()).0,
            [("log", "info".to_owned()), ("tags", "role=web".to_owned())]
        );
        assert_rejects(
            text.as_bytes(),
            &[
                "f.toml:1:1",
                "did you mean `node`?",
                "f.toml:2:8",
                "a string",
                "f.toml:3:8",
                "3 errors",
            ],
        );
    }

    #[test]
    fn sections_contain_keys_and_tables() {
        assert_rejects(
            b"dns = \"127.0.0.1:8600\"\n",
            &["write `[dns]`, and keys such as `address`"],
        );
        assert_parses(
            "[state]\ndetector = \"both\"\npeers = 2\n[state.schema.load]\ntype = \"f64\"\nmax = \
             1_00.5\n[state.schema.\"b/n\"]\nvalues = [\"a\", \"b\", 3]\n",
            &[
                ("state.detector", "both"),
                ("state.peers", "2"),
                ("state.schema", "load max=100.5 type=f64"),
                ("state.schema", "b/n values=a values=b values=3"),
            ],
        );
        assert_rejects(
            b"[state]\npeers = true\nwho = \"x\"\n",
            &["f.toml:2:9", "`state.peers` expects a number", "unknown key `state.who`"],
        );
        assert_rejects(
            b"[state.schema.load]\ntype = \"f64\"\nmin = true\n",
            &["f.toml:3:7", "`min` expects a number", "1 error"],
        );
    }

    #[test]
    fn setting_in_the_wrong_table_is_told_where_it_belongs() {
        assert_rejects(b"[dns]\nhttp = \"127.0.0.1:7980\"\n", &["`http` is a top-level setting"]);
        assert_rejects(b"[kv]\nttl = \"1s\"\n", &["`ttl` belongs in the table `[dns]`"]);
        assert_rejects(b"address = \"127.0.0.1:1\"\n", &["the table `[dns]` or `[consul]`"]);
    }

    #[test]
    fn alternative_spellings_of_keys_and_numbers_are_accepted() {
        assert_parses(
            "Data-Dir = \"d\"\nlogFormat = \"json\"\nlabel = 7\njoin = \"a:1\"\nencrypt = \
             false\n[State]\npeers = 0x2\nphi-threshold = \"8.5\"\n",
            &[
                ("data_dir", "d"),
                ("log_format", "json"),
                ("label", "7"),
                ("join", "a:1"),
                ("encrypt", "false"),
                ("state.peers", "2"),
                ("state.phi_threshold", "8.5"),
            ],
        );
        assert_rejects(
            b"data_dir = \"a\"\nlog = \"info\"\ndata-dir = \"b\"\n",
            &["`data_dir` is set twice", "f.toml:3:1", "f.toml:1:12"],
        );
    }

    #[test]
    fn setting_below_the_header_of_a_table_that_takes_any_name_is_an_error() {
        for (header, line, remedy) in [
            ("tags", "log = 'debug'", "`tags = { log = \"...\" }`"),
            ("tags", "Data-Dir = 'data'", "move it above the first [table]"),
            ("tags", "join = ['a:1']", "move it above the first [table]"),
            ("tags", "dns.address = '127.0.0.1:1'", "`tags = { dns.address = \"...\" }`"),
            ("tags.rack", "key_file = 'key'", "move it above the first [table]"),
            ("services.web.meta", "check_http = 'http://a/'", "`meta = { check_http = \"...\" }`"),
            ("services.web.tags", "port = 80", "move it above this table's header"),
            ("services.web.headers", "http_auth = 'require'", "move it above the first [table]"),
        ] {
            let text = format!("[{header}]\nrole = 'web'\n{line}\n");
            assert_rejects(text.as_bytes(), &["f.toml:3:1", remedy]);
        }
        for explicit in ["tags = { log = 'debug' }\n", "tags.log = 'debug'\n"] {
            assert_parses(explicit, &[("tags", "log=debug")]);
        }
        assert_parses("[tags]\ndns = 'a'\nport = 1\n", &[("tags", "dns=a port=1")]);
        assert_parses("[services.web]\nmeta = { port = 1 }\n", &[("services", "web meta=port=1")]);
    }

    #[test]
    fn tag_values_may_be_unquoted() {
        assert_parses(
            "[tags]\nbuilt = 2024-01-02\nio.rack.row = 7\nrole = \"web\"\nspot = true\nversion = \
             1.10\n",
            &[("tags", "built=2024-01-02 io.rack.row=7 role=web spot=true version=1.10")],
        );
        assert_rejects(
            b"[tags]\nrole = \"web\"\nid = 0x10\nrack = [7]\n",
            &["f.toml:3:6", "write `id = \"0x10\"`", "f.toml:4:8", "2 errors"],
        );
        assert_rejects(
            b"[tags]\na.b = 1\n\"a.b\" = 2\n\"c=d\" = 3\n",
            &["`a.b` is set twice", "f.toml:3:1", "1 error"],
        );
    }

    #[test]
    fn syntax_errors_have_a_location_and_a_fix() {
        assert_rejects(b"node = \"a\"\nbind = [\nlog = @\n", &["--> f.toml:"]);
        assert_rejects(b"log = info\n", &["f.toml:1:7", "write `log = \"info\"`"]);
        assert_rejects(b"log: info # all\n", &["write `log = \"info\"`"]);
        assert_rejects(
            b"join = [10.0.0.1:1, b:2]\n",
            &["write `join = [\"10.0.0.1:1\", \"b:2\"]`"],
        );
        assert_rejects(b"```toml\nlog = \"info\"\n```\n", &["remove this line"]);
        assert_rejects("log = “info”\n".as_bytes(), &["f.toml:1:", "typographic quotes"]);
        assert_rejects("log\u{a0}= \"info\"\n".as_bytes(), &["f.toml:1:", "a non-ASCII space"]);
    }

    #[test]
    fn only_the_first_errors_and_one_table_beyond_a_limit_are_read() {
        let unknown: String = (0..30_000).map(|i| format!("k{i} = 1\n")).collect();
        let errors = read(unknown.as_bytes()).1;
        assert_eq!(errors.matches("unknown key").count(), 20);
        assert!(
            errors.contains("f.toml:20:1") && errors.contains("more than 20 errors"),
            "{errors}"
        );
        let checks: String = (0..30_000).map(|i| format!("[checks.c{i}]\nttl = '1s'\n")).collect();
        assert_eq!(read(checks.as_bytes()).0.len(), 33);
    }
}
