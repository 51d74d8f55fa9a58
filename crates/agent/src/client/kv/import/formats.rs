//! Converts the entries of bruit, Consul and etcd exports into changes.
//!
//! Consul and etcd encode values as base64 in a field named `value`, where bruit has plain text.
//! The format of each entry is therefore established by evidence, and no message suggests removing
//! the fields that are that evidence.

use super::scanner::{Container, FORMATS};
use crate::cli::Conversions;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bruit_api::export::Line;
use bruit_api::kv::Change;
use bruit_http::abridge;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// The fields that identify the origin of an entry.
#[derive(Deserialize)]
struct Origin {
    #[serde(alias = "Flags")]
    flags: Option<IgnoredAny>,
    create_revision: Option<IgnoredAny>,
    mod_revision: Option<IgnoredAny>,
    value: Option<IgnoredAny>,
    expires: Option<String>,
}

/// An entry of `consul kv export`. The aliases are those of Consul's `GET /v1/kv/?recurse`.
#[derive(Deserialize)]
struct ConsulEntry {
    #[serde(alias = "Key")]
    key: String,
    #[serde(alias = "Flags")]
    flags: u64,
    /// May be null, but not absent.
    #[serde(alias = "Value", deserialize_with = "Option::deserialize")]
    value: Option<String>,
    #[serde(default, alias = "Namespace")]
    namespace: String,
}

/// An entry of `etcdctl get -w json`, which omits empty values.
#[derive(Deserialize)]
struct EtcdEntry {
    key: String,
    value: Option<String>,
    lease: Option<IgnoredAny>,
}

/// Converts entries, and counts those of etcd.
#[derive(Default)]
pub(super) struct Converter {
    conversions: Conversions,
    consul_namespace: Option<String>,
    etcd_entries: u64,
    etcd_values: u64,
}

impl Converter {
    pub(super) fn new(conversions: Conversions) -> Converter {
        Converter { conversions, ..Converter::default() }
    }

    pub(super) fn line(&mut self, container: Container, entry: &[u8]) -> Result<Line, String> {
        let entry = std::str::from_utf8(entry).map_err(|error| error.to_string())?;
        let origin: Origin = parse(entry, "invalid JSON")?;
        let change = if container == Container::Etcd
            || origin.create_revision.is_some()
            || origin.mod_revision.is_some()
        {
            self.etcd(parse(entry, "invalid etcd entry")?)
        } else if origin.flags.is_some() {
            self.consul(parse(entry, "invalid Consul entry")?)
        } else if container == Container::Array && origin.value.is_some() {
            Err("this array entry has no `flags`, so it is unclear whether its value is base64, \
                 as in a Consul export. If it is, add `\"flags\": 0` to each entry to have it \
                 decoded. For plain text, use the format of `bruit kv export`"
                .into())
        } else if origin.expires.is_some() {
            let mut fields: serde_json::Map<_, _> = parse(entry, "invalid entry")?;
            fields.remove("expires");
            serde_json::from_value(fields.into())
                .map_err(|why| format!("invalid entry: {}", abridge(&why.to_string())))
        } else {
            parse(entry, "invalid entry").map(Change::repeatable).map_err(|why| {
                format!(
                    "{why}. Consul and etcd encode `value` as base64, which is decoded only in \
                     their own formats: {FORMATS}"
                )
            })
        }?;
        let line = Line::new(change, origin.expires)?;
        Ok(if self.conversions.restart_ttls { line.undated() } else { line })
    }

    fn consul(&mut self, entry: ConsulEntry) -> Result<Change, String> {
        let ConsulEntry { key, flags, value, namespace } = entry;
        if key.contains(char::REPLACEMENT_CHARACTER) {
            let key = abridge(&key);
            return Err(format!(
                "the Consul key {key:?} is binary, and the export has lost its bytes: rename it \
                 or remove its entry"
            ));
        }
        if *self.consul_namespace.get_or_insert_with(|| namespace.clone()) != namespace {
            return Err("the Consul export has several namespaces, whose keys could collide: \
                        export one at a time"
                .into());
        }
        let value = decode("Consul value", &value.unwrap_or_default())?;
        if flags != 0 && !self.conversions.drop_flags {
            return Err(format!(
                "the Consul key {:?} has the flags {flags}, which bruit cannot store: to import \
                 such keys without them, pass --drop-flags",
                abridge(&key)
            ));
        }
        Ok(Change::put(&key, &value, None))
    }

    fn etcd(&mut self, entry: EtcdEntry) -> Result<Change, String> {
        let key = decode("etcd key", &entry.key)?;
        let Some(text) =
            std::str::from_utf8(&key).ok().filter(|text| !text.contains(char::is_control))
        else {
            return Err(format!(
                "the etcd key \"{}\" ({} in the file) is binary, but a key must be UTF-8 text \
                 without control characters: rename it, or export a prefix without it",
                abridge(&key.escape_ascii().to_string()),
                abridge(&entry.key)
            ));
        };
        let value = decode("etcd value", &entry.value.unwrap_or_default())?;
        self.etcd_entries += 1;
        self.etcd_values += u64::from(!value.is_empty());
        let Conversions { lease_ttl, drop_leases, .. } = self.conversions;
        if entry.lease.is_some() && lease_ttl.is_none() && !drop_leases {
            return Err(format!(
                "the etcd key {:?} has a lease, whose TTL is not in the export: pass --lease-ttl \
                 TIME to let such keys expire, or --drop-leases to keep them for ever",
                abridge(text)
            ));
        }
        Ok(Change::put(text, &value, entry.lease.and(lease_ttl)))
    }

    /// Returns warnings about the entries so far. `etcd_count` is the number of keys that etcd
    /// reported as matching.
    pub(super) fn warnings(&self, etcd_count: u64) -> Vec<String> {
        let Converter { etcd_entries, .. } = self;
        let mut warnings = Vec::new();
        if *etcd_entries > 0 && self.etcd_values == 0 {
            warnings.push(
                "every value in the etcd export is empty: if it was made with `--keys-only`, \
                 export without it"
                    .into(),
            );
        }
        if etcd_count > *etcd_entries {
            warnings.push(format!(
                "the etcd export lists only {etcd_entries} of {etcd_count} keys: export without \
                 `--limit` and `--count-only`"
            ));
        }
        warnings
    }
}

fn parse<T: DeserializeOwned>(entry: &str, context: &str) -> Result<T, String> {
    serde_json::from_str(entry).map_err(|error| {
        // The error's own position is relative to the entry, not to the file.
        let message = error.to_string();
        format!(
            "{context}: {}",
            abridge(message.rsplit_once(" at line ").map_or(&*message, |(message, _)| message))
        )
    })
}

fn decode(field: &str, text: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD
        .decode(text)
        .map_err(|error| format!("the {field} is not valid base64 ({error}): {FORMATS}"))
}
