//! Reads and writes the rows of a sweep.

use anyhow::{Context, Result, anyhow};
use bruit_lab::sweep::Row;
use std::path::Path;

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
        match path.extension()?.to_str()? {
            "csv" => Some(Kind::Csv),
            "jsonl" => Some(Kind::JsonLines),
            _ => None,
        }
    }

    /// Returns the header that precedes the rows.
    pub(super) fn head(self) -> Result<Vec<u8>> {
        let mut text = match self {
            Kind::JsonLines => Vec::new(),
            Kind::Csv => csv_of(&Row::default(), true)?,
        };
        let end = text.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        text.truncate(end);
        Ok(text)
    }

    /// Serializes a row, including its line terminator.
    pub(super) fn line(self, row: &Row) -> Result<Vec<u8>> {
        match self {
            Kind::Csv => csv_of(row, false),
            Kind::JsonLines => {
                let mut line = serde_json::to_vec(row)?;
                line.push(b'\n');
                Ok(line)
            }
        }
    }

    /// Returns a file's rows and the length of its complete lines in bytes. An unterminated last line is ignored.
    pub(super) fn read(self, path: &Path) -> Result<(Vec<Row>, u64)> {
        let name = path.display();
        let mut text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
        let rows: Result<Vec<Row>, (usize, anyhow::Error)> = match self {
            Kind::Csv => {
                let mut reader = csv::Reader::from_reader(text.as_bytes());
                reader.deserialize().zip(2..).map(|(row, line)| row.map_err(|why| (line, why.into()))).collect()
            }
            Kind::JsonLines => {
                let row = |(line, text): (usize, &str)| serde_json::from_str(text).map_err(|why| (line, why.into()));
                (1..).zip(text.lines()).map(row).collect()
            }
        };
        match rows {
            Ok(rows) => Ok((rows, text.len() as u64)),
            Err((line, why)) => Err(anyhow!("{name} is not a sweep file: line {line}: {why}")),
        }
    }
}

fn csv_of(row: &Row, names: bool) -> Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new().has_headers(names).from_writer(Vec::new());
    writer.serialize(row)?;
    Ok(writer.into_inner()?)
}
