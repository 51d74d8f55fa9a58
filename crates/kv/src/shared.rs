//! The cluster's shared keys of endpoint state, which have their home here.

use crate::item::{Gone, Item};
use crate::kv::Kv;
use crate::name::Name;
use crate::row::Row;
use crate::stamp::Stamp;
use bruit_kit::{Segment, Set};
use bruit_proto::Context;

/// What their keys begin with. They alone do not make a database that was written apart from another.
pub const SHARED: &str = "state/";

/// What was last done to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Done {
    /// Of which key.
    pub key: String,
    /// When, and by whom.
    pub stamp: Stamp,
    /// Its value; nothing: it was deleted.
    pub value: Option<Vec<u8>>,
}

impl Kv {
    /// Takes what was written outside of the database, under its old stamp, also before all of it is here; and gives back what is here
    /// instead, where that is later.
    pub fn adopt(&mut self, cx: &mut Context<'_, Self>, done: Vec<Done>) -> Vec<Done> {
        self.expire(cx);
        self.base_mut().hear(None);
        let mut later = Vec::new();
        for Done { key, stamp, value } in done {
            let item = match &value {
                Some(value) => Item::Value(Row::new(stamp, None, &key, value)),
                None => Item::Gone(Name::of(&key), Gone { stamp, until: None }),
            };
            let version = item.version();
            if self.base_mut().insert(item) {
                // What others wrote all hear from them, and compare.
                if stamp.by == self.me {
                    self.counters.written += 1;
                    self.publish(self.me, Segment::ALL, version);
                }
            } else {
                later.extend(self.base().done(&key).filter(|done| done.stamp != stamp));
            }
        }
        self.flush(cx);
        later
    }
}
