//! Splits an export into its entries without holding more than one of them.
//!
//! The input is any sequence of entries (`bruit kv export`), arrays of entries (`consul kv export`)
//! and objects with an array `kvs` of entries (`etcdctl get -w json`). This module only finds where
//! an entry ends; `serde_json` parses it.

use std::fmt;
use std::io::BufRead;

/// The longest entry: a value of 1 MiB, of which JSON escapes some bytes as six, and its key.
const MAX_ENTRY: usize = 7 << 20;
/// The members of the object that etcd wraps around its entries.
const ETCD_MEMBERS: [&[u8]; 4] = [b"\"header\"", b"\"kvs\"", b"\"count\"", b"\"more\""];

/// The accepted formats, as a remedy for the end of an error message.
pub(super) const FORMATS: &str = "import the unmodified output of `bruit kv export`, `consul kv \
                                  export` or `etcdctl get --prefix PREFIX -w json`";

/// The JSON structure that encloses an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Container {
    None,
    Array,
    Etcd,
}

/// The start of an entry in the input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    line: u64,
    /// The entry's number within its array, since the whole array may be on one line.
    entry: Option<u64>,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        self.entry.map_or(Ok(()), |entry| write!(f, ", entry {entry}"))
    }
}

pub(super) struct Scanner<R> {
    input: R,
    line: u64,
    /// The array that is being read, and the number of entries read from it.
    array: Option<(Container, u64)>,
    position: Position,
    /// The JSON text that was read last.
    text: Vec<u8>,
    /// The sum of `count` in etcd's output: the keys that matched, whether or not they are listed.
    pub(super) etcd_count: u64,
}

impl<R: BufRead> Scanner<R> {
    pub(super) fn new(input: R) -> Scanner<R> {
        Scanner {
            input,
            line: 1,
            array: None,
            position: Position { line: 1, entry: None },
            text: Vec::new(),
            etcd_count: 0,
        }
    }

    /// The position of the last entry or error.
    pub(super) fn position(&self) -> Position {
        self.position
    }

    /// Returns the JSON text of the next entry, or `None` at the end of the input.
    pub(super) fn next(&mut self) -> Result<Option<(Container, &[u8])>, String> {
        loop {
            self.text.clear();
            let next = self.skip_whitespace();
            self.position =
                Position { line: self.line, entry: self.array.map(|(_, read)| read + 1) };
            match (self.array, next?) {
                (Some((container, _)), Some(b']')) => {
                    self.input.consume(1);
                    self.array = None;
                    self.position.entry = None;
                    if container == Container::Etcd {
                        self.etcd_members(false)?;
                    }
                }
                (Some((container, read)), _) => {
                    if read > 0 {
                        self.expect(b',')?;
                        self.skip_whitespace()?;
                        self.position.line = self.line;
                    }
                    self.array = Some((container, read + 1));
                    self.expect(b'{')?;
                    self.text.push(b'{');
                    self.copy_value(1)?;
                    return Ok(Some((container, &self.text)));
                }
                (None, None) => return Ok(None),
                // Concatenated files each have their own byte order mark.
                (None, Some(0xEF)) => "\u{FEFF}".bytes().try_for_each(|byte| self.expect(byte))?,
                // Windows' `copy` ends a file with Ctrl-Z.
                (None, Some(0x1A)) => self.input.consume(1),
                (None, Some(b'[')) => {
                    self.input.consume(1);
                    self.array = Some((Container::Array, 0));
                }
                (None, Some(_)) => {
                    self.expect(b'{')?;
                    if self.skip_whitespace()? == Some(b'"') {
                        self.copy_value(0)?;
                    }
                    if ETCD_MEMBERS.contains(&&self.text[..]) {
                        self.etcd_members(true)?;
                        continue;
                    }
                    self.text.insert(0, b'{');
                    self.copy_value(1)?;
                    return Ok(Some((Container::None, &self.text)));
                }
            }
        }
    }

    /// Reads etcd's outer object up to the start of `kvs`, or to its end. With `named`, `text`
    /// holds the next member's name.
    fn etcd_members(&mut self, mut named: bool) -> Result<(), String> {
        loop {
            if !std::mem::take(&mut named) {
                if self.skip_whitespace()? == Some(b'}') {
                    return self.expect(b'}');
                }
                self.expect(b',')?;
                self.read_value()?;
                if self.text.is_empty() {
                    return Err(format!("a comma is not followed by a member: {FORMATS}"));
                }
            }
            let name = std::mem::take(&mut self.text);
            if !ETCD_MEMBERS.contains(&&name[..]) {
                let name = String::from_utf8_lossy(&name);
                return Err(format!(
                    "unexpected member {} in an etcd export: {FORMATS}",
                    bruit_http::abridge(&name)
                ));
            }
            self.expect(b':')?;
            if name == b"\"kvs\"" && self.skip_whitespace()? != Some(b'n') {
                self.array = Some((Container::Etcd, 0));
                return self.expect(b'[');
            }
            self.read_value()?;
            if name == b"\"count\"" {
                let count =
                    String::from_utf8_lossy(&self.text).trim_matches('"').parse().unwrap_or(0);
                self.etcd_count = self.etcd_count.saturating_add(count);
            }
        }
    }

    fn read_value(&mut self) -> Result<(), String> {
        self.text.clear();
        self.skip_whitespace()?;
        self.copy_value(0)
    }

    /// Appends the rest of a JSON value to `text`, of which `depth` brackets are open.
    fn copy_value(&mut self, mut depth: usize) -> Result<(), String> {
        let mut in_string = false;
        let mut escaped = false;
        let mut done = false;
        while !done {
            let buffer = self.input.fill_buf().map_err(|e| e.to_string())?;
            if buffer.is_empty() {
                return Err(truncated());
            }
            let mut length = 0;
            for byte in buffer {
                match (in_string, *byte) {
                    (true, b'\n') => return Err("a string has no closing quote on its line".into()),
                    (true, _) if escaped => escaped = false,
                    (true, b'\\') => escaped = true,
                    (true, b'"') => {
                        in_string = false;
                        done = depth == 0;
                    }
                    (true, _) => {}
                    (false, b'"') => in_string = true,
                    (false, b'{' | b'[') => depth += 1,
                    // The end of a number or a literal, which is not part of it.
                    (false, b',' | b'}' | b']' | b' ' | b'\t' | b'\r' | b'\n') if depth == 0 => {
                        done = true;
                        break;
                    }
                    (false, b'}' | b']') => {
                        depth -= 1;
                        done = depth == 0;
                    }
                    (false, b'\n') => self.line += 1,
                    (false, _) => {}
                }
                length += 1;
                if done {
                    break;
                }
            }
            if self.text.len() + length > MAX_ENTRY {
                return Err(format!(
                    "the entry is longer than {MAX_ENTRY} bytes: its value exceeds 1 MiB, or a \
                     `}}` is missing"
                ));
            }
            self.text.extend_from_slice(&buffer[..length]);
            self.input.consume(length);
        }
        Ok(())
    }

    /// Returns the next byte that is not whitespace, without consuming it.
    fn skip_whitespace(&mut self) -> Result<Option<u8>, String> {
        loop {
            match self.input.fill_buf().map_err(|e| e.to_string())?.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() => {
                    self.line += u64::from(byte == b'\n');
                    self.input.consume(1);
                }
                other => return Ok(other),
            }
        }
    }

    fn expect(&mut self, expected: u8) -> Result<(), String> {
        let found = self.skip_whitespace()?.ok_or_else(truncated)?;
        if found != expected {
            return Err(format!(
                "expected `{}`, found `{}`: {FORMATS}",
                expected.escape_ascii(),
                found.escape_ascii()
            ));
        }
        self.input.consume(1);
        Ok(())
    }
}

fn truncated() -> String {
    "the input ends before its JSON is complete: it is truncated, or a closing bracket is missing"
        .into()
}
