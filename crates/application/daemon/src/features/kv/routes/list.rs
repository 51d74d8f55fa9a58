//! Listing keys. A delimiter groups them by their common prefix, as directories group files.

use super::read::{Stored, describe};
use crate::agent::Agent;
use axum::Extension;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bruit::CallError;
use bruit::kv::{MAX_KEY, MAX_VALUE, PAGE};
use bruit::stacks::Stack;
use bruit_api::kv::{self as api, ListQuery, Page};
use bruit_dashboard::Names;
use bruit_http::{Caller, Problem, Query};
use serde::{Serialize, Serializer};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A page ends once its truncated values reach this many bytes.
const PAGE_BYTES: usize = MAX_VALUE;

/// Returns one page of keys in byte order, and the key after which the next page begins.
pub(super) async fn list(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Query(query): Query<ListQuery>,
) -> Result<Response, Problem> {
    caller.require_readable(&query.prefix)?;
    agent.http.budget.respond(&format!("kv-list {query:?}"), || page(&agent, query.clone())).await
}

async fn page(agent: &Agent, query: ListQuery) -> Result<Response, Problem> {
    let ListQuery { prefix, after, limit, cut, delimiter } = query;
    let limit = page_size(limit.unwrap_or(PAGE))?;
    let cut = cut.unwrap_or(MAX_VALUE);
    if delimiter.as_deref() == Some("") {
        return Err(Problem::bad_request("`delimiter` is empty: give one such as `/`, or omit it"));
    }
    let listing = Listing { prefix, delimiter, after, limit, cut };
    let Page { keys, prefixes, next } =
        agent.node.handle().inspect(move |stack| listing.read(stack)).await??;
    let mut ids = BTreeSet::new();
    ids.extend(keys.iter().flat_map(Stored::peers));
    let names = agent.names.find(&agent.node, ids).await?;
    let keys = keys.iter().map(|stored| Listed { stored, cut, names: &names }).collect();
    let body = serde_json::to_vec(&Page { keys, prefixes, next }).expect("a page is plain data");
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

/// Checks a `limit` parameter.
pub(super) fn page_size(limit: usize) -> Result<usize, Problem> {
    if (1..=PAGE).contains(&limit) {
        Ok(limit)
    } else {
        Err(Problem::bad_request(format!("`limit` is {limit}: give 1 to {PAGE}")))
    }
}

/// An entry that is converted only while it is serialized. Holding the strings of a whole page
/// would cost more time in the allocator than all else.
struct Listed<'a> {
    stored: &'a Stored,
    cut: usize,
    names: &'a Names,
}

impl Serialize for Listed<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let entry = describe(&self.stored.copy(self.cut), self.cut, self.names);
        api::Entry { size: self.stored.row.value().len(), ..entry }.serialize(serializer)
    }
}

/// The parameters of one page.
struct Listing {
    prefix: String,
    delimiter: Option<String>,
    after: Option<String>,
    limit: usize,
    cut: usize,
}

impl Listing {
    /// Returns the page. A group costs one seek, however many keys it has.
    fn read(&self, stack: &Stack) -> Result<Page<Stored>, CallError> {
        let kv = stack.kv().ok_or(CallError::NoKv)?;
        kv.store().check_readable()?;
        let mut keys = Vec::new();
        let mut prefixes = Vec::new();
        let mut last = None;
        let mut bytes = 0;
        let after = self.after.as_deref().map(|after| self.end_of(after));
        let mut rows = kv.table().scan(&self.prefix, after.as_deref());
        while keys.len() + prefixes.len() < self.limit
            && bytes < PAGE_BYTES
            && let Some(row) = rows.next()
        {
            let key = row.key();
            if let Some(group) = self.group(key) {
                last = Some(group);
                prefixes.push(group.to_owned());
                rows = kv.table().scan(&self.prefix, Some(&self.end_of(group)));
            } else {
                last = Some(key);
                bytes += row.value().len().min(self.cut);
                keys.push(Stored::of(kv, row));
            }
        }
        let prefixes = self.delimiter.is_some().then_some(prefixes);
        Ok(Page { keys, prefixes, next: last.map(str::to_owned) })
    }

    /// Returns the common prefix of the group that `key` belongs to, if any.
    fn group<'a>(&self, key: &'a str) -> Option<&'a str> {
        let delimiter = self.delimiter.as_deref()?;
        let at = key.strip_prefix(&self.prefix)?.find(delimiter)?;
        Some(&key[..self.prefix.len() + at + delimiter.len()])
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
