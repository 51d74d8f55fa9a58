//! The lines that `bruit kv export` prints, and `bruit kv import` reads.

use crate::duration;
use crate::kv::Change;
use serde::Serialize;
use std::time::{Duration, SystemTime};

/// A change, with the time at which its value expires.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Line {
    #[serde(flatten)]
    change: Change,
    /// In the format of RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
}

impl Line {
    /// Dates a change whose TTL starts at `now`.
    pub fn dated(change: Change, now: SystemTime) -> Line {
        let ttl = change.ttl.as_deref().and_then(|ttl| duration::parse(ttl).ok());
        let expires = ttl.map(|ttl| humantime::format_rfc3339_millis(now + ttl).to_string());
        Line { change, expires }
    }

    /// Creates a line from the fields of an export.
    ///
    /// # Errors
    /// Fails if there is no `ttl` beside `expires`.
    pub fn new(change: Change, expires: Option<String>) -> Result<Line, String> {
        if expires.is_some() && change.ttl.is_none() {
            return Err("`expires` needs a `ttl`".into());
        }
        Ok(Line { change, expires })
    }

    /// Lets the TTL start again, whenever the value was due to expire.
    #[must_use]
    pub fn undated(self) -> Line {
        Line { expires: None, ..self }
    }

    /// Returns the change with its TTL as it was exported.
    pub fn change(&self) -> &Change {
        &self.change
    }

    /// Returns the change with the TTL that is left at `now`, or `None` if it has expired. A clock
    /// that is behind does not lengthen it.
    ///
    /// # Errors
    /// Fails with the cause if `expires` or `ttl` is invalid.
    pub fn at(self, now: SystemTime) -> Result<Option<Change>, String> {
        let Line { change, expires } = self;
        let Some(expires) = expires else { return Ok(Some(change)) };
        let expires = humantime::parse_rfc3339(&expires).map_err(|why| {
            format!("expires: {why}; expected a time in UTC, such as 2030-01-31T12:00:00Z")
        })?;
        let ttl = duration::parse(change.ttl.as_deref().unwrap_or_default())?;
        let left = expires.duration_since(now).unwrap_or_default();
        let ttl = Some(humantime::format_duration(left.min(ttl)).to_string());
        Ok((left >= Duration::from_millis(1)).then_some(Change { ttl, ..change }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_runs_on_between_export_and_import() {
        let time = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let line = Line::dated(Change::put("a", b"1", Some(Duration::from_secs(60))), time(100));
        assert_eq!(
            serde_json::to_string(&line).unwrap(),
            r#"{"key":"a","value":"1","ttl":"1m","expires":"1970-01-01T00:02:40.000Z"}"#
        );
        for (now, ttl) in [(0, Some("1m")), (130, Some("30s")), (160, None), (999, None)] {
            let change = line.clone().at(time(now)).unwrap();
            assert_eq!(change.map(|it| it.ttl.unwrap()).as_deref(), ttl, "at {now}");
        }
    }
}
