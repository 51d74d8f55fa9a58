//! Which figure of a summary is asked for: `avg`, `p95`, `top:3`.

use bruit::stacks::aggregate::{MAX_TOP, Refused};
use bruit::{Owned, Question, Summary};
use serde_json::{Value, json};
use std::fmt;
use std::str::FromStr;

/// One of those that a number of many nodes has.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Figure {
    /// `avg`.
    Average,
    /// `sum`.
    Sum,
    /// `min`.
    Min,
    /// `max`.
    Max,
    /// `count`.
    Count,
    /// A quantile, in percent.
    Percentile(f64),
    /// The greatest, and whose.
    Top(usize),
}

const WORDS: [(&str, Figure); 5] =
    [("avg", Figure::Average), ("sum", Figure::Sum), ("min", Figure::Min), ("max", Figure::Max), ("count", Figure::Count)];

impl FromStr for Figure {
    type Err = String;

    fn from_str(text: &str) -> Result<Figure, String> {
        let said = text.trim().to_lowercase();
        let word = || WORDS.iter().find(|x| x.0 == said).map(|x| x.1);
        let percent = || said.strip_prefix('p')?.parse().ok().filter(|p| (0.0..=100.0).contains(p)).map(Figure::Percentile);
        let top = || said.strip_prefix("top:")?.parse().ok().filter(|n| (1..=MAX_TOP).contains(n)).map(Figure::Top);
        let other = || match said.as_str() {
            "average" | "mean" => Some(Figure::Average),
            "median" => Some(Figure::Percentile(50.0)),
            _ => None,
        };
        word().or_else(percent).or_else(top).or_else(other).ok_or_else(|| {
            format!("`{text}` is none of avg, sum, min, max, count, p0 to p100 as in p95, and top:1 to top:{MAX_TOP} as in top:3")
        })
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Figure::Percentile(percent) => write!(f, "p{percent}"),
            Figure::Top(n) => write!(f, "top:{n}"),
            word => f.write_str(WORDS.iter().find(|x| x.1 == *word).map_or("", |x| x.0)),
        }
    }
}

impl Figure {
    /// The question, with what this needs beside what all answers have.
    pub(crate) fn ask(self, question: Question) -> Result<Question, Refused> {
        match self {
            Figure::Percentile(_) => Ok(question.with_quantiles()),
            Figure::Top(n) => question.with_top(n),
            _ => Ok(question),
        }
    }

    /// Whether the cluster can keep it: the answers of others are too long to be told to all.
    pub(crate) fn is_kept(self) -> bool {
        !matches!(self, Figure::Percentile(_) | Figure::Top(_))
    }

    /// What it is, of these nodes; null if none of them has the number.
    pub(crate) fn of(self, summary: &Summary) -> Value {
        let value = |one: &Option<Owned>| json!(one.as_ref().map(|one| one.value));
        match self {
            Figure::Average => json!(summary.average),
            Figure::Sum => json!(summary.sum),
            Figure::Min => value(&summary.min),
            Figure::Max => value(&summary.max),
            Figure::Count => json!(summary.count),
            Figure::Percentile(percent) => {
                // Found within 1 %, which may be beyond the extremes.
                let bounds = summary.min.as_ref().zip(summary.max.as_ref());
                let found = summary.sketch.quantile(percent / 100.0).zip(bounds);
                json!(found.map(|(found, (min, max))| found.clamp(min.value, max.value)))
            }
            Figure::Top(_) => summary.top.iter().map(owned).collect(),
        }
    }
}

/// A number and whose it is.
pub(crate) fn owned(one: &Owned) -> Value {
    json!({ "value": one.value, "node": &*one.node })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_read_as_people_write_them() {
        for (text, is) in [
            ("avg", "avg"),
            (" MAX ", "max"),
            ("mean", "avg"),
            ("median", "p50"),
            ("p99.9", "p99.9"),
            ("P95", "p95"),
            ("top:3", "top:3"),
        ] {
            assert_eq!(text.parse::<Figure>().expect(text).to_string(), is);
        }
        for text in ["", "p", "p101", "p-1", "pnan", "top", "top:0", "top:101", "most"] {
            let why = text.parse::<Figure>().expect_err(text);
            assert!(why.contains("p95") && why.contains("top:3"), "{why}");
        }
    }
}
