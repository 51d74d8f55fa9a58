//! Parses a sweep's CSV file, as written by `lab sweep` or as saved by a spreadsheet, an editor or
//! a data frame library.

use super::{LINK_COLUMNS, Record, SHARD, Table, row_header};
use anyhow::{Result, anyhow, bail, ensure};
use bruit_lab::sweep::Row;
use csv::{ErrorKind, ReaderBuilder, StringRecord};
use serde_json::Value;
use std::collections::BTreeMap;

const DELIMITERS: [u8; 4] = *b",;\t|";
/// The spellings of true and false, including those of spreadsheets in other languages.
const BOOLEANS: [(&str, &str); 8] = [
    ("true", "false"),
    ("1", "0"),
    ("wahr", "falsch"),
    ("vrai", "faux"),
    ("verdadero", "falso"),
    ("verdadeiro", "falso"),
    ("vero", "falso"),
    ("waar", "onwaar"),
];
/// The spellings of a missing value.
const MISSING: [&str; 4] = ["na", "nan", "#n/a", "null"];
/// The length of the name of a sweep, with which every line starts.
const SWEEP_NAME_LENGTH: usize = 16;
/// The relative error of a number that a spreadsheet has rounded to the form 1.23E+18.
const MAX_ROUNDING_ERROR: f64 = 0.01;

/// Parses the text of a CSV file.
pub(super) fn parse(text: &str) -> Result<Table> {
    let known = row_header();
    let is_unterminated = !text.ends_with(['\n', '\r']);
    let is_torn_header =
        !text.contains(['\n', '\r']) && (known.starts_with(text) || text.starts_with(&known));
    if is_torn_header || text.trim().is_empty() {
        return Ok(Table::default());
    }
    // Excel's `sep=;` line precedes the header.
    let is_preamble =
        |line: &str| line.trim().is_empty() || line.trim_start_matches('"').starts_with("sep=");
    let first = text.split(['\n', '\r']).find(|line| !is_preamble(line)).unwrap_or_default();
    let delimiter = DELIMITERS
        .into_iter()
        .max_by_key(|delimiter| first.matches(char::from(*delimiter)).count())
        .unwrap_or(b',');
    let reader = ReaderBuilder::new()
        .delimiter(delimiter)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let is_blank = |line: &StringRecord| line.iter().all(|field| field.trim().is_empty());
    let mut lines =
        reader.into_records().filter(|line| !line.as_ref().is_ok_and(is_blank)).peekable();
    lines.next_if(|line| line.as_ref().is_ok_and(|line| line[0].starts_with("sep=")));
    let header = lines.next().transpose()?.unwrap_or_default();
    let mut columns = Columns::new(&header, &known)?;
    let mut records = Vec::new();
    let mut last_is_uncertain = false;
    while let Some(line) = lines.next().transpose()? {
        // Concatenated files repeat the header.
        if line.iter().any(|field| field == "replay")
            && let Ok(repeated) = Columns::new(&line, &known)
        {
            columns = repeated;
            continue;
        }
        let record = columns.record(&line);
        let may_be_torn = is_unterminated
            && lines.peek().is_none()
            && line[0].len() <= SWEEP_NAME_LENGTH
            && (line.len() == 1 || line[0].len() == SWEEP_NAME_LENGTH)
            && line[0].bytes().all(|byte| byte.is_ascii_hexdigit());
        if may_be_torn
            && !record.as_ref().is_ok_and(|record| columns.has_all_results(&line, &record.row))
        {
            break;
        }
        last_is_uncertain = may_be_torn && columns.last_link_column() == Some(line.len() - 1);
        records.push(record.map_err(|why| {
            anyhow!("line {}: {why}", line.position().map_or(0, csv::Position::line))
        })?);
    }
    Ok(Table { extra_columns: extra_columns(&columns, &records), records, last_is_uncertain })
}

/// Returns the extra columns in the order of the header, followed by those that have values but no
/// name in it.
fn extra_columns(columns: &Columns, records: &[Record]) -> Vec<String> {
    let named = columns
        .names
        .iter()
        .filter(|name| !name.is_empty() && *name != SHARD && !columns.types.contains_key(*name));
    let mut names: Vec<String> = named.map(str::to_owned).collect();
    for name in records.iter().flat_map(|record| record.extra.keys()) {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    names
}

/// The header of a file.
struct Columns {
    /// The name of each column. It is empty for a column without a name, or with that of an earlier
    /// column.
    names: StringRecord,
    /// A value of the type of each field of a row.
    types: BTreeMap<String, Value>,
}

impl Columns {
    fn new(header: &StringRecord, known: &str) -> Result<Columns> {
        let mut names = StringRecord::new();
        for name in header.iter().map(str::trim) {
            let name = known
                .split(',')
                .chain([SHARD])
                .find(|known| known.eq_ignore_ascii_case(name))
                .unwrap_or(name);
            let is_repeated = names.iter().any(|earlier| earlier == name);
            names.push_field(if is_repeated { "" } else { name });
        }
        ensure!(
            names.iter().any(|name| name == "setup"),
            "its first line is not a header with the columns {known}"
        );
        let example = Row { t50: Some(0.0), t99: Some(0.0), error: Some(0.0), ..Row::default() };
        Ok(Columns { names, types: serde_json::from_value(serde_json::to_value(example)?)? })
    }

    fn record(&self, line: &StringRecord) -> Result<Record> {
        let mut fields = StringRecord::new();
        let mut extra = BTreeMap::new();
        for at in 0..line.len().max(self.names.len()) {
            let name = self.names.get(at).unwrap_or_default();
            let field = line.get(at).unwrap_or_default();
            match self.types.get(name) {
                Some(_) if at >= line.len() => bail!("it ends before the column {name}"),
                Some(_) if name == "seed" => fields.push_field(&self.seed(line, field)),
                Some(example) => fields.push_field(&normalize(field, example)),
                None => {
                    fields.push_field("");
                    if !field.is_empty() {
                        extra.insert(
                            if name.is_empty() {
                                format!("column {}", at + 1)
                            } else {
                                name.to_owned()
                            },
                            field.into(),
                        );
                    }
                }
            }
        }
        let row =
            fields.deserialize(Some(&self.names)).map_err(|error| self.explain(&error, line))?;
        Record { row, extra }.validate()
    }

    fn last_link_column(&self) -> Option<usize> {
        self.names.iter().position(|name| Some(&name) == LINK_COLUMNS.last())
    }

    /// Returns whether an unterminated line reaches the end of the replay command and the last
    /// column of the traffic per link.
    fn has_all_results(&self, line: &StringRecord, row: &Row) -> bool {
        // In a run without a topology, these columns are empty.
        let has_links = |at: usize| {
            at < line.len() && (row.links.is_some() || line[at.saturating_sub(1)].is_empty())
        };
        replay_seed(&row.replay) == Some(row.seed) && self.last_link_column().is_none_or(has_links)
    }

    /// Returns the seed of a line. A spreadsheet rounds long numbers, so its exact value is taken
    /// from the replay command.
    fn seed(&self, line: &StringRecord, field: &str) -> String {
        let command = self
            .names
            .iter()
            .zip(line)
            .find_map(|(name, field)| (name == "replay").then_some(field));
        let rounded =
            normalize(field, &0.0.into()).parse::<f64>().ok().filter(|seed| *seed >= 1e10);
        match rounded.zip(command.and_then(replay_seed)) {
            Some((rounded, exact)) if (exact as f64 / rounded - 1.0).abs() < MAX_ROUNDING_ERROR => {
                exact.to_string()
            }
            _ => normalize(field, &0.into()),
        }
    }

    fn explain(&self, error: &csv::Error, line: &StringRecord) -> anyhow::Error {
        let ErrorKind::Deserialize { err, .. } = error.kind() else { return anyhow!("{error}") };
        match err.field().and_then(|at| self.names.iter().zip(line).nth(at as usize)) {
            Some((name, field)) => {
                anyhow!("invalid value {field:?} in the column {name}: {}", err.kind())
            }
            None => anyhow!("{}", err.kind()),
        }
    }
}

/// Returns the seed in a replay command.
fn replay_seed(command: &str) -> Option<u64> {
    command.rsplit_once("--seed ")?.1.split(' ').next()?.parse().ok()
}

/// Converts a field to the spelling that `lab sweep` uses for the type of `example`. Anything
/// ambiguous is left to be rejected.
fn normalize(field: &str, example: &Value) -> String {
    let field = field.trim();
    let is = |word: &str| field.eq_ignore_ascii_case(word);
    match example {
        _ if MISSING.into_iter().any(is) => String::new(),
        Value::Bool(_) if BOOLEANS.iter().any(|(yes, _)| is(yes)) => true.to_string(),
        Value::Bool(_) if BOOLEANS.iter().any(|(_, no)| is(no)) => false.to_string(),
        // Three zeros could be decimals or thousands.
        Value::Number(number) if number.is_u64() => [".0", ".00", ",0", ",00"]
            .iter()
            .find_map(|decimals| field.strip_suffix(decimals))
            .unwrap_or(field)
            .to_owned(),
        Value::Number(_) => field.replace(',', "."),
        _ => field.to_owned(),
    }
}
