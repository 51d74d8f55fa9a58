//! Reads a JSON file of Consul's configuration directory.

use super::fields::{is_empty, normalised};
use super::file_syntax::Json;
use super::registration::{self, SeparateCheck};
use bruit_api::service::Registration;
use bruit_http::{Problem, abridge};
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::Value;
use std::fmt;

/// The services and checks of one file.
#[derive(Default)]
pub(crate) struct Definitions {
    /// The name and the registration of each instance.
    pub(crate) services: Vec<(String, Registration)>,
    pub(crate) checks: Vec<SeparateCheck>,
}

impl Definitions {
    fn add(&mut self, key: &str, value: Value) -> Result<(), Problem> {
        match key.to_ascii_lowercase().as_str() {
            _ if is_empty(&value) => {}
            "service" | "services" => self.services.push(registration::translate(value)?),
            "check" | "checks" => self.checks.push(SeparateCheck::translate(named(value))?),
            _ => {
                return Err(Problem::bad_request(
                    "wrap a definition in `service` or `check`, and move Consul's own settings out",
                ));
            }
        }
        Ok(())
    }
}

/// In a file, a check without a name is named after its id.
fn named(mut check: Value) -> Value {
    let field = |wanted: &str| {
        let mut fields = check.as_object()?.iter();
        fields.find(|(name, it)| normalised(name) == wanted && !is_empty(it)).map(|(_, it)| it)
    };
    if let (None, Some(id)) = (field("name"), field("id").or(field("checkid"))) {
        check["name"] = id.clone();
    }
    check
}

// A map would keep only the last of several keys `service`.
impl<'de> Visitor<'de> for Definitions {
    type Value = Definitions;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with services or checks")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Definitions, A::Error> {
        while let Some((key, value)) = map.next_entry::<String, Json>()? {
            for value in value.into_items().into_iter().map(Json::into_definition) {
                let id =
                    ["id", "ID", "name", "Name"].iter().find_map(|field| value[field].as_str());
                let subject = format!("{:?}", abridge(id.unwrap_or(&key)));
                self.add(&key, value).map_err(|why| {
                    Error::custom(format!("{subject}: {}; it ends", why.detail()))
                })?;
            }
        }
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for Definitions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Definitions, D::Error> {
        deserializer.deserialize_map(Definitions::default())
    }
}
