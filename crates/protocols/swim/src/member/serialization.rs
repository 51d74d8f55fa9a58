//! Serde support for [`Member`].

use super::{Member, Status};
use bruit_proto::{Record, Time};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
#[serde(rename = "Member")]
struct Fields {
    record: Arc<Record>,
    incarnation: u64,
    status: Status,
}

impl Serialize for Member {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Fields {
            record: Arc::clone(&self.record),
            incarnation: self.incarnation,
            status: self.status,
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Member {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Member, D::Error> {
        let Fields { record, incarnation, status } = Fields::deserialize(deserializer)?;
        Ok(Member::new(record, incarnation, status, Time::ZERO))
    }
}
