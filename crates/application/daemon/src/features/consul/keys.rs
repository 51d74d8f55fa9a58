//! The routes below `/v1/kv`.

use super::answer::{Answer, Body, Buffer, Fingerprint};
use super::blocking::{Source, respond};
use super::key_changes::{Interest, Subscription};
use super::model::Indexes;
use super::parameters::Parameters;
use super::{Consul, unsupported};
use crate::api::await_start;
use crate::features::kv::Listing;
use axum::extract::{FromRequestParts, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use axum::{Extension, Json};
use base64::prelude::{BASE64_STANDARD, Engine};
use bruit::kv::{DeletePrefix, Entry, MAX_VALUE, PAGE, Refused, Write};
use bruit::lifecycle::Phase;
use bruit::{CallError, Node};
use bruit_http::{Caller, JsonResult, Path, Problem, ProblemCode, body_bytes};
use serde::Serialize;
use std::sync::Arc;

const MISSING_KEY: &str = "Missing key name";

/// The key in the path, which may be empty. As in Consul, it has no leading slash.
pub(super) struct Key(String);

impl<S: Send + Sync> FromRequestParts<S> for Key {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Key, Problem> {
        let Path(captures) = Path::<Vec<String>>::from_request_parts(parts, state).await?;
        Ok(Key(captures.concat().trim_start_matches('/').into()))
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Pair<'a> {
    lock_index: u8,
    key: &'a str,
    flags: u8,
    value: Option<String>,
    #[serde(flatten)]
    indexes: Indexes,
}

/// As in Consul, a write of the same value is no change.
fn fingerprint(entry: &Entry) -> Fingerprint {
    Fingerprint::of(&entry.key).and_bytes(&entry.value)
}

impl Pair<'_> {
    fn of(entry: &Entry) -> Pair<'_> {
        let value = (!entry.value.is_empty()).then(|| BASE64_STANDARD.encode(&entry.value));
        Pair { lock_index: 0, key: &entry.key, flags: 0, value, indexes: fingerprint(entry).into() }
    }
}

/// What a read returns.
enum Form {
    Pair,
    Raw,
    Pairs,
    /// The names, of which those with the separator after the prefix are cut off behind it.
    Names {
        separator: String,
    },
}

pub(super) async fn get(
    State(consul): State<Arc<Consul>>,
    Key(key): Key,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let form = if parameters.has("keys") {
        // Consul still accepts its original misspelling.
        Form::Names {
            separator: parameters
                .get("separator")
                .or(parameters.get("seperator"))
                .unwrap_or_default()
                .into(),
        }
    } else if parameters.has("recurse") {
        Form::Pairs
    } else if key.is_empty() {
        return Err(Problem::bad_request(MISSING_KEY));
    } else if parameters.has("raw") {
        Form::Raw
    } else {
        Form::Pair
    };
    let interest = if matches!(form, Form::Pair | Form::Raw) {
        Interest::Key(key.clone())
    } else {
        Interest::Prefix(key.clone())
    };
    let subscription = consul.key_changes.subscribe(interest);
    respond(&consul, &parameters, KeySource { node: &consul.agent.node, key, form, subscription })
        .await
}

struct KeySource<'a> {
    node: &'a Node,
    key: String,
    form: Form,
    subscription: Subscription<'a>,
}

impl Source for KeySource<'_> {
    async fn read(&mut self) -> Result<Answer, Problem> {
        if self.node.lifecycle().phase == Phase::Searching {
            let detail = "this agent has not found its cluster yet; `bruit health` shows why";
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                ProblemCode::NotSynced,
                detail,
            ));
        }
        match &self.form {
            Form::Pair | Form::Raw => self.read_one().await,
            Form::Pairs => self.read_all("", MAX_VALUE).await,
            Form::Names { separator } => self.read_all(separator, 0).await,
        }
    }

    async fn changed(&mut self) {
        self.subscription.changed().await;
    }
}

impl KeySource<'_> {
    async fn read_one(&self) -> Result<Answer, Problem> {
        let Some(entry) = self.node.kv().get(&self.key).await? else {
            return Ok(Answer { body: Body::NotFound, fingerprint: Fingerprint::default() });
        };
        if matches!(self.form, Form::Pair) {
            // Some clients wait with the key's `ModifyIndex` instead of the header.
            return Ok(Answer {
                fingerprint: fingerprint(&entry),
                ..Answer::json(&[Pair::of(&entry)])?
            });
        }
        let mut buffer = Buffer::default();
        buffer.push(&entry.value)?;
        Ok(Answer { body: Body::Raw(buffer.into_bytes()), fingerprint: fingerprint(&entry) })
    }

    /// Reads page by page, so that a large listing does not hold up the node.
    async fn read_all(&self, separator: &str, cut: usize) -> Result<Answer, Problem> {
        let mut listing = Listing {
            prefix: self.key.clone(),
            delimiter: separator.into(),
            after: None,
            limit: PAGE,
            cut,
        };
        let mut buffer = Buffer::default();
        let checksum =
            self.node.handle().inspect(|full| full.kv().map(|kv| kv.table().checksum())).await?;
        while let page = listing.clone().find(self.node).await?
            && page.last.is_some()
        {
            if matches!(self.form, Form::Pairs) {
                for (entry, _) in &page.entries {
                    buffer.begin_item(b"[")?;
                    buffer.push_json(&Pair::of(entry))?;
                }
            } else {
                let mut names: Vec<&String> = page
                    .entries
                    .iter()
                    .map(|(entry, _)| &entry.key)
                    .chain(&page.prefixes)
                    .collect();
                names.sort_unstable();
                for name in names {
                    buffer.begin_item(b"[")?;
                    buffer.push_json(name)?;
                }
            }
            listing.after = page.last;
        }
        if buffer.is_empty() {
            // Spring waits for its prefixes in turn, and relies on any write to end the wait for an
            // empty one.
            self.subscription.set_interest(Interest::Prefix(String::new()));
            return Ok(Answer { body: Body::NotFound, fingerprint: Fingerprint::of(&checksum) });
        }
        buffer.push(b"]")?;
        Ok(buffer.into_answer())
    }
}

/// Refuses the parameters that only a store with consensus could honour.
fn refuse_conditions(parameters: &Parameters) -> Result<(), Problem> {
    if parameters.has("cas") {
        return Err(unsupported(
            "`cas` is not supported: it needs consensus, and two agents could both accept it; \
             `bruit kv put --if` checks one replica",
        ));
    }
    if parameters.has("acquire") || parameters.has("release") {
        return Err(unsupported(
            "locks are not supported: they need consensus, which bruit does not have",
        ));
    }
    Ok(())
}

pub(super) async fn put(
    State(consul): State<Arc<Consul>>,
    Extension(caller): Extension<Caller>,
    Key(key): Key,
    parameters: Parameters,
    body: bruit_http::Body,
) -> JsonResult<bool> {
    caller.require_key(&key)?;
    refuse_conditions(&parameters)?;
    if parameters.get("flags").is_some_and(|flags| flags != "0") {
        return Err(unsupported(
            "`flags` other than 0 are not supported: the store has only values",
        ));
    }
    if key.is_empty() {
        return Err(Problem::bad_request(MISSING_KEY));
    }
    let value = body_bytes(&body)?;
    if value.len() > MAX_VALUE {
        return Err(CallError::from(Refused::TooLarge(value.len())).into());
    }
    await_start(&consul.agent).await;
    consul.agent.node.kv().put(&key, value.to_vec()).await?;
    Ok(Json(true))
}

pub(super) async fn delete(
    State(consul): State<Arc<Consul>>,
    Extension(caller): Extension<Caller>,
    Key(key): Key,
    parameters: Parameters,
) -> JsonResult<bool> {
    caller.require_key(&key)?;
    refuse_conditions(&parameters)?;
    if key.is_empty() {
        return Err(Problem::bad_request(format!(
            "{MISSING_KEY}: this API does not delete all keys at once"
        )));
    }
    await_start(&consul.agent).await;
    let store = consul.agent.node.kv();
    if parameters.has("recurse") {
        store.delete_prefix(DeletePrefix::new(key)).await.map_err(|error| {
            Problem::from(error.source)
                .context(&format!("only {} keys were deleted", error.deleted))
        })?;
    } else {
        store.write(Write::new().delete_if_exists(key)).await?;
    }
    Ok(Json(true))
}
