//! Listing with a delimiter, which groups keys by their common prefix as directories group files.

use super::read::{copy, describe, peers};
use crate::agent::Agent;
use bruit::CallError;
use bruit::kv::{Entry, MAX_KEY, MAX_VALUE};
use bruit::stacks::Stack;
use bruit_api::kv::{self as api, Page};
use bruit_http::Problem;

/// A page ends once its truncated values reach this many bytes, as in a listing without a
/// delimiter.
const PAGE_BYTES: usize = MAX_VALUE;

/// The parameters of one page.
#[derive(Clone)]
pub(super) struct Listing {
    pub(super) prefix: String,
    pub(super) delimiter: String,
    pub(super) after: Option<String>,
    pub(super) limit: usize,
    pub(super) cut: usize,
}

/// The contents of one page.
#[derive(Default)]
struct Found {
    /// The entries, whose values may be truncated, each with the full size of its value.
    entries: Vec<(Entry, usize)>,
    prefixes: Vec<String>,
    last: Option<String>,
}

impl Listing {
    /// Returns the page. It costs one seek per key or group, however many keys a group has.
    pub(super) async fn page(self, agent: &Agent) -> Result<Page, Problem> {
        if self.delimiter.is_empty() {
            return Err(Problem::bad_request(
                "`delimiter` is empty: give one such as `/`, or omit it",
            ));
        }
        let cut = self.cut;
        let Found { entries, prefixes, last } =
            agent.node.handle().inspect(move |stack| self.read(stack)).await??;
        let ids = entries.iter().flat_map(|(entry, _)| peers(entry)).collect();
        let names = agent.names.find(&agent.node, ids).await?;
        let keys = entries
            .iter()
            .map(|(entry, size)| api::Entry { size: *size, ..describe(entry, cut, &names) })
            .collect();
        Ok(Page { keys, prefixes: Some(prefixes), next: last })
    }

    fn read(&self, stack: &Stack) -> Result<Found, CallError> {
        let kv = stack.kv().ok_or(CallError::NoKv)?;
        kv.check_readable()?;
        let table = kv.table();
        let mut found = Found::default();
        let mut bytes = 0;
        while found.entries.len() + found.prefixes.len() < self.limit && bytes < PAGE_BYTES {
            let after =
                found.last.as_deref().or(self.after.as_deref()).map(|last| self.end_of(last));
            let Some(row) = table.scan(&self.prefix, after.as_deref()).next() else { break };
            let group = self.group(row.key());
            found.last = Some(group.unwrap_or(row.key()).to_owned());
            if let Some(group) = group {
                found.prefixes.push(group.to_owned());
                continue;
            }
            let entry = copy(kv, row, self.cut);
            bytes += entry.value.len();
            found.entries.push((entry, row.value().len()));
        }
        Ok(found)
    }

    /// Returns the common prefix of the group that `key` belongs to, if any.
    fn group<'a>(&self, key: &'a str) -> Option<&'a str> {
        let at = key.strip_prefix(&self.prefix)?.find(&self.delimiter)?;
        Some(&key[..self.prefix.len() + at + self.delimiter.len()])
    }

    /// Returns the position after which the listing continues: `key` itself, or an upper bound of
    /// the keys in its group.
    fn end_of(&self, key: &str) -> String {
        match self.group(key) {
            Some(group) => {
                group.to_owned() + &char::MAX.to_string().repeat(MAX_KEY / char::MAX.len_utf8())
            }
            None => key.to_owned(),
        }
    }
}
