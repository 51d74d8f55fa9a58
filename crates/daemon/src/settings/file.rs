//! The TOML file.

use super::fault::{Fault, Faults, Location, nearest};
use super::text::Text;
use super::value::{digits, same, tag};
use super::{Layer, Origin, SETTINGS, Setting, Shape, Value};
use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// No file of settings is larger: 1 MiB.
const MAX: u64 = 1 << 20;

/// What a file says; its mistakes go to `faults`. One that `spoke` before and says nothing now is a mistake, too.
pub(super) fn read(path: &Path, spoke: bool, faults: &mut Faults) -> Layer {
    let name = path.display().to_string();
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX + 1).read_to_end(&mut bytes));
    let (message, help) = match read {
        Err(error) => (format!("cannot read the file: {error}"), None),
        Ok(n) if n as u64 > MAX => ("cannot read the file: it is larger than 1 MiB".into(), None),
        Ok(_) => {
            let text = Text::read(&bytes);
            if !(spoke && text.is_blank()) {
                return parse(&name, &text, faults);
            }
            let help = "write it again: a full disk or a template that failed leaves such a file; if the defaults are meant, say \
                        so by a comment";
            ("the file is empty, and the agent has settings from it".into(), Some(help.into()))
        }
    };
    faults.add(Fault { message, at: Location::File(name), help });
    Vec::new()
}

fn parse(path: &str, Text { text, lost }: &Text, faults: &mut Faults) -> Layer {
    let (table, errors) = DeTable::parse_recoverable(text);
    let place = |span: Range<usize>| Location::span(path, text, span);
    let no_text = |at| Fault { message: "this character is not UTF-8".into(), at, help: Some("save the file as UTF-8".into()) };
    // In a comment it does no harm.
    let said = lost.iter().find(|at| says(table.get_ref(), **at));
    said.into_iter().for_each(|at| faults.add(no_text(place(*at..*at + 1))));
    let lines: Vec<usize> = lost.iter().map(|at| place(*at..*at).line()).collect();
    for error in &errors {
        let span = error.span().unwrap_or(0..0);
        let (help, at) = (remedy(text, span.start), place(span));
        let invalid = lines.contains(&at.line()).then(|| no_text(at.clone()));
        faults.add(invalid.unwrap_or_else(|| Fault { message: error.message().replace('\n', ", "), at, help }));
    }
    let mut page = Parser { path, text, whole: errors.is_empty(), faults, layer: Vec::new() };
    page.table("", table.get_ref());
    page.layer.sort_by_key(|(_, value)| value.at.line());
    page.layer
}

/// Whether this byte belongs to a key or a value; else it is a comment's.
fn says(table: &DeTable<'_>, at: usize) -> bool {
    fn in_value(value: &Spanned<DeValue<'_>>, at: usize) -> bool {
        match value.get_ref() {
            DeValue::Table(all) => says(all, at),
            DeValue::Array(all) => all.iter().any(|item| in_value(item, at)),
            _ => value.span().contains(&at),
        }
    }
    table.iter().any(|(word, value)| word.span().contains(&at) || in_value(value, at))
}

/// How a line is mended that people write and TOML does not know.
fn remedy(text: &str, at: usize) -> Option<String> {
    let begin = text.get(..at)?.rfind('\n').map_or(0, |i| i + 1);
    let line = text[begin..].lines().next()?;
    match line.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
        Some('“' | '”' | '„' | '‘' | '’' | '«' | '»') => {
            return Some("the line has typographic quotes: type plain ones".into());
        }
        Some(c) if c.is_whitespace() => return Some("the line has a space that is none: type it again".into()),
        _ => {}
    }
    if line.trim_start().starts_with("```") {
        return Some("remove this line: it belongs to the page that the settings were copied from".into());
    }
    let (key, said) = line.split_once(['=', ':'])?;
    let said = said.split('#').next().unwrap_or_default().trim();
    let plain = said.strip_prefix('[').and_then(|said| said.strip_suffix(']'));
    let said = match plain {
        _ if said.contains(['"', '\'']) => return None,
        Some(items) => {
            format!("[{}]", items.split(',').map(|item| format!("\"{}\"", item.trim())).collect::<Vec<_>>().join(", "))
        }
        None => format!("\"{}\"", said.chars().next().filter(|c| c.is_alphanumeric() || "/.~".contains(*c)).map(|_| said)?),
    };
    Some(format!("a text stands in quotes: write `{} = {said}`", key.trim()))
}

/// A file, and what was found in it.
struct Parser<'a> {
    path: &'a str,
    text: &'a str,
    /// Whether its syntax is sound: of a broken one not everything is to be told.
    whole: bool,
    faults: &'a mut Faults,
    layer: Layer,
}

impl Parser<'_> {
    /// Keys of a table, whose names begin with `section`.
    fn table(&mut self, section: &str, table: &DeTable<'_>) {
        let mut all: Vec<_> = table.iter().collect();
        all.sort_by_key(|(word, _)| word.span().start);
        for (word, value) in all {
            let name = format!("{section}{}", word.get_ref());
            let at = self.at(word.span());
            match (SETTINGS.iter().find(|k| same(k.name, &name)), value.get_ref()) {
                (Some(key), DeValue::Table(all)) if key.shape == Shape::Schemas => self.schemas(key, all),
                (Some(key), DeValue::Table(all)) if key.shape == Shape::Table => self.tags(key, all, value, &at),
                (Some(key), _) => self.key(key, value, &at),
                (None, DeValue::Table(all)) if is_section(&name) => self.table(&format!("{name}."), all),
                // A broken line leaves pieces behind that nobody wrote as keys.
                (None, _) if self.whole || !word.get_ref().is_empty() => self.faults.add(unknown(&name, at)),
                (None, _) => {}
            }
        }
    }

    fn at(&self, span: Range<usize>) -> Location {
        Location::span(self.path, self.text, span)
    }

    fn key(&mut self, key: &'static Setting, value: &Spanned<DeValue<'_>>, word: &Location) {
        let origin = Origin::File { path: self.path.into(), line: word.line() };
        let at = self.at(value.span());
        if let Some((_, first)) = self.layer.iter().find(|x| x.0.name == key.name) {
            let message = format!("`{}` is said twice, in two spellings", key.name);
            let help = Some(format!("it stands at {}, too: remove one", first.at));
            return self.faults.add(Fault { message, at: word.clone(), help });
        }
        match texts(self.text, key.shape, value) {
            Some(texts) => self.layer.push((key, Value { texts, origin, at })),
            None => self.misshapen(key.name, key.shape, value),
        }
    }

    /// All tags are one value, of which each that is wrong is told where it stands.
    fn tags(&mut self, key: &'static Setting, all: &DeTable<'_>, value: &Spanned<DeValue<'_>>, word: &Location) {
        let mut texts = Vec::new();
        self.tag("", all, &mut texts);
        let origin = Origin::File { path: self.path.into(), line: word.line() };
        self.layer.push((key, Value { texts, origin, at: self.at(value.span()) }));
    }

    /// A dotted key is a name with a dot.
    fn tag(&mut self, before: &str, all: &DeTable<'_>, texts: &mut Vec<String>) {
        for (word, value) in all {
            let name = format!("{before}{}", word.get_ref());
            if let DeValue::Table(all) = value.get_ref() {
                self.tag(&format!("{name}."), all, texts);
                continue;
            }
            let start = tag(&name, "");
            let message = match typed(self.text, value) {
                _ if name.is_empty() => "a tag has a name".into(),
                _ if texts.iter().any(|text| text.starts_with(&start)) => format!("the tag `{name}` is said twice"),
                Some(text) => {
                    texts.push(start + &text);
                    continue;
                }
                None => {
                    self.misshapen(&name, Shape::Text, value);
                    continue;
                }
            };
            self.faults.add(Fault { message, at: self.at(word.span()), help: None });
        }
    }

    /// Each schema is a value of its own, so that each is found where it stands: its key, then its fields as `name=value`.
    fn schemas(&mut self, key: &'static Setting, all: &DeTable<'_>) {
        for (word, value) in all {
            let at = self.at(word.span());
            let origin = Origin::File { path: self.path.into(), line: at.line() };
            let Some(schema) = value.get_ref().as_table() else {
                self.misshapen(key.name, key.shape, value);
                continue;
            };
            let mut all = vec![word.get_ref().to_string()];
            for (name, value) in schema {
                let said = match value.get_ref() {
                    DeValue::Array(items) => items.iter().map(|item| typed(self.text, item)).collect(),
                    _ => texts(self.text, Shape::Number, value),
                };
                match said {
                    Some(said) => all.extend(said.into_iter().map(|text| format!("{}={text}", name.get_ref()))),
                    None => self.misshapen(name.get_ref(), Shape::Number, value),
                }
            }
            self.layer.push((key, Value { texts: all, origin, at }));
        }
    }

    fn misshapen(&mut self, name: &str, shape: Shape, value: &Spanned<DeValue<'_>>) {
        if !self.whole {
            return;
        }
        let said = self.text.get(value.span()).unwrap_or_default();
        let (what, example) = match shape {
            Shape::Text if is_scalar(value.get_ref()) => ("a string", format!("{name} = \"{said}\"")),
            Shape::Text | Shape::Word => ("a string", format!("{name} = \"...\"")),
            Shape::List => ("a list of strings", format!("{name} = [\"...\"]")),
            Shape::Number => ("a number", format!("{name} = 1")),
            Shape::Table => ("a table of strings", format!("[{name}]")),
            Shape::Schemas => ("tables of strings, numbers and lists of strings", format!("[{name}.load]")),
        };
        let message = format!("`{name}` takes {what}, this is {}", value.get_ref().type_str());
        self.faults.add(Fault { message, at: self.at(value.span()), help: Some(format!("write `{example}`")) });
    }
}

/// Whether keys have this name before a dot.
fn is_section(name: &str) -> bool {
    SETTINGS.iter().any(|k| k.name.split_once('.').is_some_and(|x| same(x.0, name)))
}

fn unknown(word: &str, at: Location) -> Fault {
    let names = || SETTINGS.iter().map(|k| k.name);
    let help = match nearest(word, names()) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!("the keys are {}", names().collect::<Vec<_>>().join(", ")),
    };
    Fault { message: format!("unknown key `{word}`"), at, help: Some(help) }
}

fn is_scalar(value: &DeValue<'_>) -> bool {
    !value.is_array() && !value.is_table()
}

/// What a value says, if a setting of this shape can be written so.
fn texts(text: &str, shape: Shape, value: &Spanned<DeValue<'_>>) -> Option<Vec<String>> {
    let one = |value: &Spanned<DeValue<'_>>| match (shape, value.get_ref()) {
        (Shape::Number, DeValue::Integer(number)) => Some(digits(&number.to_string())),
        (Shape::Number, DeValue::Float(number)) => Some(number.as_str().to_owned()),
        (Shape::Number, DeValue::String(said)) => Some(said.clone().into_owned()),
        // A switch is a word; nothing else is called true.
        (Shape::Text | Shape::List | Shape::Number, DeValue::Boolean(_)) => None,
        _ => typed(text, value),
    };
    match (shape, value.get_ref()) {
        (Shape::List | Shape::Table, DeValue::Array(all)) => all.iter().map(one).collect(),
        (Shape::Table | Shape::Schemas, _) => None,
        _ => one(value).map(|text| vec![text]),
    }
}

/// A text, or what reads as one without its quotes. `0x10` and `1_000` do not: the number may be meant.
fn typed(text: &str, value: &Spanned<DeValue<'_>>) -> Option<String> {
    let said = || text.get(value.span()).map(str::to_owned);
    match value.get_ref() {
        DeValue::String(text) => Some(text.clone().into_owned()),
        DeValue::Integer(number) => said().filter(|said| number.radix() == 10 && !said.contains('_')),
        DeValue::Float(_) => said().filter(|said| !said.contains('_')),
        DeValue::Boolean(_) | DeValue::Datetime(_) => said(),
        DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> (Vec<(&'static str, String)>, String) {
        let mut faults = Faults::default();
        let layer = parse("f.toml", &Text::read(text), &mut faults);
        (layer.into_iter().map(|(key, value)| (key.name, value.texts.join(" "))).collect(), faults.to_string())
    }

    #[track_caller]
    fn says(text: &str, expected: &[(&str, &str)]) {
        let (said, told) = read(text.as_bytes());
        assert_eq!(said.iter().map(|(name, texts)| (*name, texts.as_str())).collect::<Vec<_>>(), expected, "{told}");
        assert!(told.starts_with("0 faults"), "{told}");
    }

    #[track_caller]
    fn refuses(text: &[u8], parts: &[&str]) {
        let told = read(text).1;
        parts.iter().for_each(|part| assert!(told.contains(part), "{part}: {told}"));
    }

    #[test]
    fn every_fault_is_found_at_its_place() {
        let text = "nodee = \"a\"\nbind = true\njoin = [[1]]\nlog = \"info\"\n[tags]\nrole = \"web\"\n";
        assert_eq!(read(text.as_bytes()).0, [("log", "info".to_owned()), ("tags", "role=web".to_owned())]);
        refuses(text.as_bytes(), &["f.toml:1:1", "did you mean `node`?", "f.toml:2:8", "a string", "f.toml:3:8", "3 faults"]);
    }

    #[test]
    fn a_section_has_keys_and_tables_of_its_own() {
        says(
            "[state]\ndetector = \"both\"\npeers = 2\n\
             [state.schema.load]\ntype = \"f64\"\nmax = 1_00.5\n[state.schema.\"b/n\"]\nvalues = [\"a\", \"b\", 3]\n",
            &[
                ("state.detector", "both"),
                ("state.peers", "2"),
                ("state.schema", "load max=100.5 type=f64"),
                ("state.schema", "b/n values=a values=b values=3"),
            ],
        );
        refuses(
            b"[state]\npeers = true\nwho = \"x\"\n",
            &["f.toml:2:9", "`state.peers` takes a number", "unknown key `state.who`"],
        );
        refuses(b"[state.schema.load]\ntype = \"f64\"\nmin = true\n", &["f.toml:3:7", "`min` takes a number", "1 fault"]);
    }

    #[test]
    fn names_and_numbers_are_taken_in_every_spelling() {
        says(
            "Data-Dir = \"d\"\nlogFormat = \"json\"\nlabel = 7\njoin = \"a:1\"\nencrypt = false\n[State]\npeers = 0x2\n\
             phi-threshold = \"8.5\"\n",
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
        refuses(
            b"data_dir = \"a\"\nlog = \"info\"\ndata-dir = \"b\"\n",
            &["`data_dir` is said twice", "f.toml:3:1", "f.toml:1:12"],
        );
    }

    #[test]
    fn tags_are_texts_with_or_without_quotes() {
        says(
            "[tags]\nbuilt = 2024-01-02\nio.rack.row = 7\nrole = \"web\"\nspot = true\nversion = 1.10\n",
            &[("tags", "built=2024-01-02 io.rack.row=7 role=web spot=true version=1.10")],
        );
        refuses(
            b"[tags]\nrole = \"web\"\nid = 0x10\nrack = [7]\n",
            &["f.toml:3:6", "write `id = \"0x10\"`", "f.toml:4:8", "2 faults"],
        );
        refuses(b"[tags]\na.b = 1\n\"a.b\" = 2\n\"c=d\" = 3\n", &["`a.b` is said twice", "f.toml:3:1", "1 fault"]);
    }

    #[test]
    fn broken_syntax_has_a_place() {
        refuses(b"node = \"a\"\nbind = [\nlog = @\n", &["--> f.toml:"]);
        refuses(b"log = info\n", &["f.toml:1:7", "write `log = \"info\"`"]);
        refuses(b"log: info # all\n", &["write `log = \"info\"`"]);
        refuses(b"join = [10.0.0.1:1, b:2]\n", &["write `join = [\"10.0.0.1:1\", \"b:2\"]`"]);
        refuses(b"```toml\nlog = \"info\"\n```\n", &["remove this line"]);
        refuses("log = “info”\n".as_bytes(), &["f.toml:1:", "typographic quotes"]);
        refuses("log\u{a0}= \"info\"\n".as_bytes(), &["f.toml:1:", "a space that is none"]);
    }

    #[test]
    fn what_is_not_utf_8_counts_where_it_says_something() {
        assert_eq!(read(b"# f\xFCr alle\njoin = [ # f\xFCr\n]\nlog = \"info\"\n").1, "0 faults in the settings");
        refuses(b"[tags]\ncity = \"Z\xFCrich\"\n", &["f.toml:2:10", "save the file as UTF-8", "1 fault"]);
        refuses(b"z\xFCrich = 1\n", &["f.toml:1:", "save the file as UTF-8"]);
    }
}
