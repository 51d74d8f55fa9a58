//! Reads and writes the rows of a sweep.
//!
//! A line has the fields of a [`Row`], then a column for each varied protocol setting, then the
//! traffic per link if the sweep has a topology, then the shard if there are several, and then any
//! columns that the user has added. Readers that know only the fields of a row can ignore the rest.

mod spreadsheet;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bruit_lab::sweep::{Row, Shard, Sweep};
use bruit_lab::topology::LinkSummary;
use serde::ser::Serializer;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

/// The name of the column that identifies the shard.
const SHARD: &str = "shard";
/// The names of the columns for the traffic per link.
const LINK_COLUMNS: [&str; 3] = ["link_mean", "link_max", "links_unused"];
/// The prefix of every JSON row.
const JSON_ROW_PREFIX: &str = "{\"sweep\":\"";

/// The file format of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A header line, then one line per row (RFC 4180).
    Csv,
    /// One JSON object per line.
    JsonLines,
}

impl Kind {
    /// Returns the format that a file's extension indicates.
    pub(crate) fn of(path: &Path) -> Option<Kind> {
        match path.extension()?.to_ascii_lowercase().to_str()? {
            "csv" => Some(Kind::Csv),
            "jsonl" => Some(Kind::JsonLines),
            _ => None,
        }
    }
}

/// A row and the other columns of its line.
#[derive(Debug, Deserialize)]
pub(super) struct Record {
    #[serde(flatten)]
    pub(super) row: Row,
    #[serde(flatten)]
    pub(super) extra: BTreeMap<String, Value>,
}

impl Record {
    /// Checks that the text of the row is safe to print, and moves the traffic per link and the
    /// shard into the row.
    fn validate(mut self) -> Result<Record> {
        let Row { setup, crash, cut, latency, replay, .. } = &self.row;
        for text in [setup, replay].into_iter().chain(crash).chain(cut).chain(latency) {
            ensure!(!text.contains(char::is_control), "{text:?} contains a control character");
        }
        let number = |value| match value {
            Value::String(text) => text.trim().replace(',', ".").parse().ok(),
            other => other.as_f64(),
        };
        if let [Some(mean), Some(max), Some(unused)] =
            LINK_COLUMNS.map(|name| self.extra.remove(name).and_then(number))
        {
            self.row.links = Some(LinkSummary { mean, max: max as u64, unused: unused as u64 });
        }
        if let Some(Value::String(text)) = self.extra.remove(SHARD).filter(|shard| shard != "") {
            let shard =
                text.strip_prefix('[').and_then(|text| text.strip_suffix(']')?.parse().ok());
            self.row.shard = Some(shard.with_context(|| {
                format!("invalid shard {text:?}: expected a value such as [0/4]")
            })?);
        }
        Ok(self)
    }
}

/// The contents of a sweep's file.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) records: Vec<Record>,
    /// The names of the columns other than the fields of a row and the shard.
    pub(super) extra_columns: Vec<String>,
    /// Whether the file ends in the count of unused links, without a terminator. An interrupted
    /// write may have cut off digits.
    pub(super) last_is_uncertain: bool,
}

impl Table {
    /// Reads the file at `path`.
    pub(super) fn read(path: &Path) -> Result<Table> {
        Table::parse(
            &std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?,
            path,
        )
    }

    /// Parses the contents of the file at `path`, in either format. A last line that an interrupted
    /// write left incomplete is ignored.
    pub(super) fn parse(bytes: &[u8], path: &Path) -> Result<Table> {
        let table = decode(bytes).and_then(|text| {
            if text.trim_start().starts_with('{') {
                parse_json_lines(&text)
            } else {
                spreadsheet::parse(&text)
            }
        });
        table.with_context(|| format!("{} is not a sweep file", path.display()))
    }
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>> {
    if matches!(bytes, [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..]) {
        bail!("it is a workbook or an archive: save it as CSV");
    }
    // After a power failure, a file can end in zeros. So can a character of UTF-16.
    let unit = if bytes.starts_with(&[0xff, 0xfe]) { 2 } else { 1 };
    let zeros = bytes.rchunks(unit).take_while(|unit| unit.iter().all(|byte| *byte == 0));
    Ok(bruit::text::decode(&bytes[..bytes.len() - zeros.map(<[u8]>::len).sum::<usize>()])?)
}

fn parse_json_lines(text: &str) -> Result<Table> {
    let mut table = Table::default();
    for (number, line) in
        (1..).zip(text.split_inclusive('\n')).filter(|(_, line)| !line.trim().is_empty())
    {
        let is_torn = !line.ends_with('\n')
            && (line.starts_with(JSON_ROW_PREFIX) || JSON_ROW_PREFIX.starts_with(line));
        let record = match serde_json::from_str::<Record>(line) {
            Err(error) if is_torn && error.is_eof() => break,
            record => record
                .map_err(Into::into)
                .and_then(Record::validate)
                .map_err(|why| anyhow!("line {number}: {why}"))?,
        };
        for name in record.extra.keys() {
            if !table.extra_columns.contains(name) {
                table.extra_columns.push(name.clone());
            }
        }
        table.records.push(record);
    }
    Ok(table)
}

/// Returns the header line for the fields of a row, without a terminator.
fn row_header() -> String {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.serialize(Row::default()).expect("a row is flat");
    let text = writer.into_inner().expect("writing to memory cannot fail");
    String::from_utf8_lossy(&text).lines().next().unwrap_or_default().to_owned()
}

/// The format and the columns in which a sweep is written.
pub(super) struct Layout {
    kind: Kind,
    settings: Vec<String>,
    /// The columns for the traffic per link, or none.
    links: &'static [&'static str],
    shard: Option<Shard>,
    /// The columns that the user has added.
    custom: Vec<String>,
}

impl Layout {
    /// Returns the layout for a shard of `sweep`. It retains the `existing` extra columns of the
    /// file.
    pub(super) fn new(kind: Kind, sweep: &Sweep, shard: Shard, existing: &[String]) -> Layout {
        let settings = sweep.varied_settings().to_vec();
        let custom = existing
            .iter()
            .filter(|name| !settings.contains(name) && !LINK_COLUMNS.contains(&name.as_str()))
            .cloned()
            .collect();
        let links = if sweep.has_topology() { &LINK_COLUMNS[..] } else { &[] };
        Layout { kind, settings, links, shard: Some(shard).filter(|shard| shard.count > 1), custom }
    }

    fn extra_columns(&self) -> impl Iterator<Item = &str> {
        let settings = self.settings.iter().map(String::as_str);
        settings
            .chain(self.links.iter().copied())
            .chain(self.shard.map(|_| SHARD))
            .chain(self.custom.iter().map(String::as_str))
    }

    /// Returns the header that precedes the rows.
    pub(super) fn head(&self) -> Result<Vec<u8>> {
        match self.kind {
            Kind::JsonLines => Ok(Vec::new()),
            Kind::Csv => {
                csv_line(row_header().split(',').chain(self.extra_columns()).collect::<Vec<_>>())
            }
        }
    }

    /// Serializes a record, including its line terminator.
    pub(super) fn line(&self, Record { row, extra }: &Record) -> Result<Vec<u8>> {
        let number_or_text = |text: &str| text.parse().map_or_else(|_| text.into(), Value::Number);
        let settings =
            self.settings.iter().map(|key| row.setting(key).map_or(Value::Null, number_or_text));
        // Without the brackets, a spreadsheet would convert the shard to a date.
        let shard = self.shard.map(|shard| Value::from(format!("[{shard}]")));
        let links = row.links.map(|LinkSummary { mean, max, unused }| {
            [Value::from(mean), max.into(), unused.into()]
        });
        let links = links.unwrap_or_default().into_iter().take(self.links.len());
        let values = settings
            .chain(links)
            .chain(shard)
            .chain(self.custom.iter().map(|name| extra.get(name).cloned().unwrap_or_default()));
        match self.kind {
            Kind::Csv => csv_line((row, values.map(csv_field).collect::<Vec<_>>())),
            Kind::JsonLines => {
                let extra: Vec<_> = self.extra_columns().zip(values).collect();
                let mut line = serde_json::to_vec(&JsonLine { row, extra })?;
                line.push(b'\n');
                Ok(line)
            }
        }
    }
}

#[derive(Serialize)]
struct JsonLine<'a> {
    #[serde(flatten)]
    row: &'a Row,
    #[serde(flatten, serialize_with = "as_map")]
    extra: Vec<(&'a str, Value)>,
}

fn as_map<S: Serializer>(pairs: &[(&str, Value)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(name, value)| (name, value)))
}

fn csv_field(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    }
}

fn csv_line(fields: impl Serialize) -> Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new().has_headers(false).from_writer(Vec::new());
    writer.serialize(fields)?;
    Ok(writer.into_inner()?)
}
