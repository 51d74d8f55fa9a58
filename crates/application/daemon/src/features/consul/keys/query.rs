//! Reads of a key or a prefix.

use super::mirror::{Indexed, Mirror};
use crate::features::consul::Consul;
use crate::features::consul::answer::{Answer, Body, Buffer, Fingerprint};
use crate::features::consul::blocking::{CountedSource, Source, require_cluster};
use crate::features::consul::interest::{Interest, Subscription};
use base64::prelude::{BASE64_STANDARD, Engine};
use bruit_http::{Problem, Rendered, Room};
use serde::Serialize;
use tokio::task::yield_now;

/// A listing lets other tasks run after this many bytes, which take under a millisecond.
const YIELD_BYTES: usize = 128 << 10;
/// Added to the index in [`Rendered::tag`], because an empty body may also be an empty value.
const NOT_FOUND: u64 = 1 << 32;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Pair<'a> {
    lock_index: u8,
    key: &'a str,
    flags: u8,
    value: Option<String>,
    create_index: u64,
    modify_index: u64,
}

impl Pair<'_> {
    fn of(found: &Indexed, is_hashed: bool) -> Pair<'_> {
        let Indexed { row, created, modified } = found;
        let hash = is_hashed.then(|| fingerprint(found).object_index());
        Pair {
            lock_index: 0,
            key: row.key(),
            flags: 0,
            value: (!row.value().is_empty()).then(|| BASE64_STANDARD.encode(row.value())),
            create_index: hash.unwrap_or((*created).into()),
            modify_index: hash.unwrap_or((*modified).into()),
        }
    }
}

fn fingerprint(Indexed { row, .. }: &Indexed) -> Fingerprint {
    Fingerprint::of(&row.key()).and_bytes(row.value())
}

/// What a read returns.
#[derive(Debug)]
pub(super) enum Form {
    Pair,
    Raw,
    Pairs,
    /// The names, of which those with the separator after the prefix are cut off behind it.
    Names {
        separator: String,
    },
}

pub(super) struct Query<'a> {
    pub(super) consul: &'a Consul,
    pub(super) key: String,
    pub(super) form: Form,
}

impl CountedSource for Query<'_> {
    async fn subscribe(&self) -> Result<(u64, Subscription<'_>), Problem> {
        let Consul { agent, keys, .. } = self.consul;
        require_cluster(&agent.node)?;
        Ok(self.subscribe_in(&*keys.current(&agent.node).await?))
    }

    async fn read(&self, index: u64) -> Result<(u64, Body), Problem> {
        let Consul { agent, keys, .. } = self.consul;
        let name = format!("consul-kv {:?} {}", self.form, self.key);
        let Rendered { body, tag } =
            agent.http.budget.share(&name, index, |room| self.render(room)).await?;
        keys.reserve().await;
        let body = match self.form {
            _ if tag & NOT_FOUND != 0 => Body::NotFound,
            Form::Raw => Body::Raw(body),
            _ => Body::Json(body),
        };
        Ok((tag & !NOT_FOUND, body))
    }
}

/// A query whose index is a fingerprint of its answer.
pub(super) struct Hashed<'a> {
    pub(super) query: &'a Query<'a>,
    pub(super) subscription: Option<Subscription<'a>>,
}

impl Source for Hashed<'_> {
    async fn read(&mut self) -> Result<Answer, Problem> {
        let (index, subscription) = self.query.subscribe().await?;
        self.subscription = Some(subscription);
        let (hash, body) = self.query.read(index).await?;
        Ok(Answer { body, fingerprint: Fingerprint(hash as u32) })
    }

    async fn changed(&mut self) {
        if let Some(subscription) = &mut self.subscription {
            subscription.changed().await;
        }
    }
}

impl Query<'_> {
    fn is_listing(&self) -> bool {
        matches!(self.form, Form::Pairs | Form::Names { .. })
    }

    fn interest(&self) -> Interest {
        if self.is_listing() { Interest::prefix(&self.key) } else { Interest::name(&self.key) }
    }

    fn subscribe_in(&self, mirror: &Mirror) -> (u64, Subscription<'_>) {
        let mut interest = self.interest();
        // As in Consul, an empty listing has the index of the whole store. Spring waits for its
        // prefixes in turn, and relies on any write to end the wait for an empty one.
        if self.is_listing() && mirror.select(&interest).next().is_none() {
            interest = Interest::ALL;
        }
        let mut subscription = self.consul.keys.waiting.subscribe(interest);
        (subscription.index(|interest| mirror.index(interest).into()), subscription)
    }

    async fn render(&self, room: Room) -> Result<Rendered, Problem> {
        let mirror = self.consul.keys.current(&self.consul.agent.node).await?;
        let (mut tag, _) = self.subscribe_in(&mirror);
        let first = mirror.select(&self.interest()).next();
        let body = match (first, &self.form) {
            (Some(found), Form::Raw) => found.row.value().to_vec(),
            (Some(_), _) => self.list(&mirror, &room).await?,
            (None, Form::Names { .. }) if self.key.is_empty() => b"[]".to_vec(),
            (None, _) => {
                tag |= NOT_FOUND;
                Vec::new()
            }
        };
        if self.consul.hashes_keys {
            let hash = match first {
                None => Fingerprint::default(),
                Some(_) if self.is_listing() => Fingerprint::default().and_bytes(&body),
                // Some clients wait with the key's `ModifyIndex` instead of the header.
                Some(found) => fingerprint(found),
            };
            tag = tag & NOT_FOUND | u64::from(hash.0);
        }
        Ok(Rendered { body: room.hold(body)?, tag })
    }

    /// Renders the keys, of which there is at least one, as a JSON array.
    async fn list(&self, mirror: &Mirror, room: &Room) -> Result<Vec<u8>, Problem> {
        let mut buffer = Buffer::default();
        let mut rows = mirror.select(&self.interest());
        let mut yielded_at = 0;
        while let Some(found) = rows.next() {
            buffer.begin_item(b"[")?;
            if let Form::Names { separator } = &self.form {
                let group = self.group(found.row.key(), separator);
                buffer.push_json(&group.unwrap_or(found.row.key()))?;
                if let Some(group) = group {
                    rows = mirror.select_after(&self.key, group);
                }
            } else {
                buffer.push_json(&Pair::of(found, self.consul.hashes_keys))?;
            }
            room.check(buffer.len())?;
            if buffer.len() - yielded_at >= YIELD_BYTES {
                yielded_at = buffer.len();
                yield_now().await;
            }
        }
        buffer.push(b"]")?;
        Ok(buffer.into_bytes().into())
    }

    /// Returns `key` up to and including the first separator after the prefix.
    fn group<'k>(&self, key: &'k str, separator: &str) -> Option<&'k str> {
        if separator.is_empty() {
            return None;
        }
        let at = key[self.key.len()..].find(separator)?;
        Some(&key[..self.key.len() + at + separator.len()])
    }
}
