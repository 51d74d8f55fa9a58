//! Serde support for the types whose fields are not their external form.

use crate::{PeerId, Record, Tags};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// Implements `Serialize` and `Deserialize` through `Display` and `FromStr`.
#[doc(hidden)]
#[macro_export]
macro_rules! serde_as_text {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                text.parse().map_err(|_| {
                    serde::de::Error::custom(format!(
                        "{text:?} is not a valid {}",
                        stringify!($type)
                    ))
                })
            }
        }
    };
}

// As text, because JavaScript would round the number.
serde_as_text!(PeerId);

impl Serialize for Tags {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Tags {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Tags, D::Error> {
        Ok(BTreeMap::<String, String>::deserialize(deserializer)?.into_iter().collect())
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "Record")]
struct RecordFields {
    name: String,
    session: u64,
    addresses: Vec<SocketAddr>,
    tags: Tags,
}

impl Serialize for Record {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let addresses = self.addresses().to_vec();
        RecordFields {
            name: self.name().into(),
            session: self.session(),
            addresses,
            tags: self.tags().clone(),
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Record, D::Error> {
        let RecordFields { name, session, addresses, tags } =
            RecordFields::deserialize(deserializer)?;
        Record::new(&name, session, addresses, tags).map_err(D::Error::custom)
    }
}
