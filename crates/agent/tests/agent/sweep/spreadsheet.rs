//! Sweep files that another program has saved.

use crate::machine::Machine;
use std::fs;

const SWEEP: &str = "sweep pull --vary k=1,2 --nodes 30 --loss 2.5 --seed 1234567890123456789";

/// Rewrites each field of a CSV file, given its column name, and joins the fields with `delimiter`.
fn convert(csv: &str, delimiter: u8, change: impl Fn(&str, &str) -> String) -> String {
    let mut reader = csv::Reader::from_reader(csv.as_bytes());
    let mut writer = csv::WriterBuilder::new().delimiter(delimiter).from_writer(Vec::new());
    let header = reader.headers().expect("a header").clone();
    writer.write_record(&header).expect("a line");
    for line in reader.records() {
        let line = line.expect("a line");
        writer
            .write_record(header.iter().zip(&line).map(|(name, field)| change(name, field)))
            .expect("a line");
    }
    String::from_utf8(writer.into_inner().expect("a buffer")).expect("UTF-8")
}

/// Formats a field as Excel does with German settings.
fn german(name: &str, field: &str) -> String {
    match (name, field.parse::<f64>()) {
        ("over", _) => "WAHR".into(),
        ("seed", _) => "1,23457E+18".into(),
        ("sweep", _) | (_, Err(_)) => field.into(),
        (_, Ok(number)) => format!("{}", (number * 1e9).round() / 1e9).replace('.', ","),
    }
}

fn forms(csv: &str) -> Vec<(&'static str, Vec<u8>)> {
    let same = |_: &str, field: &str| field.to_owned();
    let each_line = |change: &dyn Fn(usize, &str) -> String| {
        csv.lines().enumerate().map(|(i, line)| change(i, line)).collect()
    };
    let (header, rows) = csv.split_once('\n').expect("a header");
    let texts: [(&str, String); 18] = [
        ("upper-case booleans", csv.replace("true", "TRUE")),
        ("semicolons", convert(csv, b';', same)),
        ("tabs", convert(csv, b'\t', same)),
        ("separator line", format!("sep=;\r\n{}", convert(csv, b';', same))),
        ("German settings", convert(csv, b';', german)),
        ("quoted decimal commas", convert(csv, b',', german)),
        ("whole numbers as decimals", csv.replace(",30,", ",30.0,")),
        (
            "missing values as NA",
            convert(csv, b',', |_, field| if field.is_empty() { "NA" } else { field }.to_owned()),
        ),
        ("padded fields", convert(csv, b',', |_, field| format!(" {field} "))),
        ("byte order mark and CRLF", format!("\u{feff}{}", csv.replace('\n', "\r\n"))),
        ("carriage returns", csv.replace('\n', "\r")),
        ("no final newline", csv.trim_end().to_owned()),
        ("empty rows", format!("\n{csv},,,,\n \n")),
        ("empty columns", csv.replace('\n', ",,\n")),
        (
            "index column",
            each_line(&|i, line| {
                if i == 0 { format!(",{line}\n") } else { format!("{i},{line}\n") }
            }),
        ),
        ("upper-case header", format!("{}\n{rows}", header.to_uppercase())),
        (
            "sorted rows",
            format!("{header}\n{}", rows.split_inclusive('\n').rev().collect::<String>()),
        ),
        (
            "repeated header",
            each_line(&|i, line| {
                if i == 2 { format!("{header}\n{line}\n") } else { format!("{line}\n") }
            }),
        ),
    ];
    let utf16 = format!("\u{feff}{}", convert(csv, b'\t', same))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    texts
        .into_iter()
        .map(|(name, text)| (name, text.into_bytes()))
        .chain([("UTF-16", utf16)])
        .collect()
}

#[test]
fn saved_file_is_reported_replayed_and_extended() {
    let folder = Machine::new();
    folder.succeeds(&format!("{SWEEP} --runs 2 --to small.csv"));
    folder.succeeds(&format!("{SWEEP} --runs 3 --to large.csv"));
    let (small, large) = (folder.succeeds("report small.csv"), folder.succeeds("report large.csv"));
    for (form, bytes) in forms(&folder.read("small.csv")) {
        println!("{form}");
        fs::write(folder.0.join("SAVED.CSV"), bytes).expect("a file");
        assert_eq!(folder.succeeds("report SAVED.CSV"), small);
        folder.succeeds("replay SAVED.CSV --run 3");
        folder.succeeds(&format!("{SWEEP} --runs 3 --to SAVED.CSV"));
        assert_eq!(folder.succeeds("report SAVED.CSV"), large);
    }
}

#[test]
fn added_columns_survive_an_extension() {
    let folder = Machine::new();
    let csv = folder.succeeds(&format!("{SWEEP} --runs 1"));
    let lines: Vec<&str> = csv.lines().collect();
    folder.write(
        "it.csv",
        format!("{},note\n{},\n{},\"café, twice\"\n", lines[0], lines[1], lines[2]),
    );
    folder.succeeds(&format!("{SWEEP} --runs 2 --to it.csv"));
    let extended = folder.read("it.csv");
    let lines: Vec<&str> = extended.lines().collect();
    assert!(
        lines[0].ends_with(",k,note")
            && lines[3].ends_with(",2,\"café, twice\"")
            && lines[4].ends_with(",2,"),
        "{extended}"
    );
}

#[test]
fn unreadable_file_is_refused_with_the_cause_and_left_unchanged() {
    let folder = Machine::new();
    let csv = folder.succeeds(&format!("{SWEEP} --runs 1"));
    for (text, cause) in [
        (csv.replace(",30,", ",\"1,000\","), "line 2: invalid value \"1,000\" in the column nodes"),
        (csv.replace("k=1", "k=\u{1b}[2J"), "contains a control character"),
        (csv.replace("residue", "rest"), "missing field `residue`"),
        (format!("{csv}mean,0.5"), "line 4: it ends before the column of"),
        (csv.split_once('\n').expect("a header").1.to_owned(), "its first line is not a header"),
        ("PK\u{3}\u{4}".to_owned(), "save it as CSV"),
    ] {
        folder.write("it.csv", &text);
        for command in ["report it.csv".to_owned(), format!("{SWEEP} --runs 2 --to it.csv")] {
            let error = folder.fails(&command, 78);
            assert!(error.contains(cause), "{error}");
        }
        assert_eq!(folder.read("it.csv"), text);
    }
}
