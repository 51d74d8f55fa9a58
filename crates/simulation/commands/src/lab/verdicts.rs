//! The text form of the results of `lab paper` and `lab article`.

use super::layout::{self, DIGITS, Row};
use bruit_lab::paper::{Bound, Measurement, Status, Verdict};

/// Explains the columns.
pub(super) const LEGEND: &str = "measured: by simulating bruit. paper: the published value or \
                                 formula. accepted: what counts as ok.";
/// The most significant digits that are used to distinguish two values.
const MAX_DIGITS: usize = 9;
/// The units that can end a claim, after a comma.
const UNITS: [&str; 4] = ["s", "ms", "cycles", "rounds"];

/// Formats verdicts. Numeric results are rows of a table, and a textual result goes on separate
/// lines below its claim.
pub(super) fn lines(verdicts: &[Verdict]) -> Vec<String> {
    let mut rows = Vec::new();
    let mut texts = Vec::new();
    for verdict in verdicts {
        match (&verdict.seen, &verdict.bound) {
            (Measurement::Number(seen), Bound::Range(range)) => {
                rows.push(row(verdict, *seen, *range))
            }
            (Measurement::Text(_), Bound::Text(expected)) => {
                let status = verdict.status().label();
                let seen = verdict.lines.join("\n  ");
                let mut text = format!("{} ({status})\n  {seen}", verdict.claim);
                if !verdict.ok {
                    text += &format!("\n  expected: {expected}");
                }
                texts.extend(layout::item(&text));
            }
            _ => {}
        }
    }
    if rows.is_empty() {
        return texts;
    }
    [layout::table(&["measured", "paper", "accepted", ""], &grouped(&rows)), texts].concat()
}

/// Counts the results of each status, as in "7 of 10 results ok, 3 not reproduced".
pub(super) fn count(verdicts: &[Verdict]) -> String {
    let count = |status| verdicts.iter().filter(|verdict| verdict.status() == status).count();
    let mut text = format!("{} of {} results ok", count(Status::Ok), verdicts.len());
    for status in [Status::NotReproduced, Status::Missed] {
        if count(status) > 0 {
            text += &format!(", {} {}", count(status), status.label());
        }
    }
    text
}

fn row(verdict: &Verdict, seen: f64, [low, high]: [f64; 2]) -> Row {
    let format = if verdict.is_percentage { layout::percent } else { layout::number };
    // Rounding must neither close the range nor move a missed result into it.
    let suffices = |digits: &usize| {
        let differ = |a, b| format(a, *digits) != format(b, *digits);
        (low == high || differ(low, high))
            && (verdict.ok || (differ(seen, low) && differ(seen, high)))
    };
    let digits = (DIGITS..MAX_DIGITS).find(suffices).unwrap_or(MAX_DIGITS);
    let value = |value| format(value, digits);
    let accepted = if verdict.status() == Status::NotReproduced {
        String::new()
    } else if low == high {
        value(low)
    } else if high == f64::INFINITY {
        format!("at least {}", value(low))
    } else if seen >= 0.0 && (low == 0.0 || (low < 0.0 && verdict.is_percentage)) {
        format!("at most {}", value(high))
    } else {
        format!("{} to {}", value(low), value(high))
    };
    // For JSON, a claim names its unit and published value. The table has better places for both.
    let claim = match verdict.claim.rsplit_once(", published ") {
        Some((claim, _)) if verdict.published.is_some() => claim,
        _ => verdict.claim.as_str(),
    };
    let (label, measured) = match claim.rsplit_once(", ") {
        Some((label, unit)) if UNITS.contains(&unit) => (label, format!("{} {unit}", value(seen))),
        _ => (claim, value(seen)),
    };
    let published = verdict.published.map(value).unwrap_or_default();
    Row {
        label: label.into(),
        cells: vec![measured, published, accepted, verdict.status().label().into()],
    }
}

/// Puts adjacent rows whose labels share the part before a colon under one heading.
fn grouped(rows: &[Row]) -> Vec<Row> {
    fn heading(row: &Row) -> Option<&str> {
        row.label.split_once(": ").map(|(heading, _)| heading)
    }
    let mut all = Vec::new();
    for group in rows.chunk_by(|a, b| heading(a) == heading(b)) {
        let shared = if group.len() > 1 { heading(&group[0]) } else { None };
        all.extend(shared.map(|heading| Row { label: heading.into(), cells: Vec::new() }));
        for row in group {
            let label = match shared {
                Some(heading) => row.label.replacen(&format!("{heading}: "), "  ", 1),
                None => row.label.clone(),
            };
            all.push(Row { label, cells: row.cells.clone() });
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_shows_deviations_with_both_values_and_near_misses_with_more_digits() {
        let errors = Verdict::range("a: errors, published 0.677", 1.08, 0.2, 0.75);
        let verdicts = [
            errors.published(0.677).percentage().with_known_deviation(),
            Verdict::range("a: delay, s", 2.0001, 0.0, 2.0),
            Verdict::exactly("copies", 999, 999),
        ];
        assert_eq!(
            lines(&verdicts),
            [
                "          measured  paper   accepted",
                "a",
                "  errors      108%  67.7%             not reproduced",
                "  delay   2.0001 s         at most 2          MISSED",
                "copies         999               999              ok",
            ]
        );
        assert_eq!(count(&verdicts), "1 of 3 results ok, 1 not reproduced, 1 MISSED");
    }

    #[test]
    fn expected_text_is_shown_only_if_it_differs() {
        assert_eq!(lines(&[Verdict::text("SYN", "a", "a")]), ["SYN (ok)", "  a"]);
        assert_eq!(
            lines(&[Verdict::text("SYN", "a", "b")]),
            ["SYN (MISSED)", "  a", "  expected: b"]
        );
    }
}
