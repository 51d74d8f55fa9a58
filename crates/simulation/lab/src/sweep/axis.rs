use std::str::FromStr;

/// The values of one protocol setting or experiment option: `loss=0,5,10`, or an inclusive range
/// such as `k=1..5`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Axis {
    /// The name of the setting.
    pub key: String,
    /// The values, in order. There is at least one.
    pub values: Vec<String>,
}

impl FromStr for Axis {
    type Err = String;

    fn from_str(text: &str) -> Result<Axis, String> {
        let invalid_value = || {
            format!(
                "invalid axis {text:?}: expected a setting and its values, such as k=1,2 or k=1..5"
            )
        };
        let (key, values) = text.split_once('=').ok_or_else(invalid_value)?;
        let key = key.trim();
        let mut list = Vec::new();
        for value in values.split(',').map(str::trim) {
            match range(key, value) {
                Some((from, to)) if to.saturating_sub(from) < super::Sweep::MAX_RUNS => {
                    list.extend((from..=to).map(|value| value.to_string()));
                }
                Some(_) => return Err(invalid_value()),
                None => list.push(value.to_owned()),
            }
        }
        if key.is_empty() || list.is_empty() || list.iter().any(String::is_empty) {
            return Err(invalid_value());
        }
        Ok(Axis { key: key.to_owned(), values: list })
    }
}

/// Parses an inclusive range. Returns `None` for `cut` and `latency`, whose individual values use
/// the same syntax.
fn range(key: &str, value: &str) -> Option<(u64, u64)> {
    if matches!(key, "cut" | "latency") {
        return None;
    }
    let (from, to) = value.split_once("..")?;
    Some((from.parse().ok()?, to.parse().ok()?))
}
