//! The requests and responses of the agent's HTTP API, shared by its servers and its command-line
//! client.
//!
//! A client may be older or newer than its agent. A response therefore tolerates missing and
//! unknown fields, and each of its enums keeps an unknown value in the variant `Other`. A request
//! body refuses unknown fields, so that an agent ignores none.
//!
//! | field type | in JSON |
//! |---|---|
//! | `Option<T>` | null if `None` |
//! | `Option<T>` with `skip_serializing_if` | absent if `None` |
//! | `Option<Option<T>>` with `skip_serializing_if` | absent if `None`, null if `Some(None)` |
//!
//! Each module covers one feature, and describes its routes in `operations`. A unit test generates
//! [`OPENAPI`] from those functions and from the types, so that the agent carries no code for it.

#[macro_use]
mod keywords;

pub mod access;
pub mod activity;
pub mod aggregate;
pub mod bytes;
pub mod check;
pub mod counters;
pub mod dashboard;
pub mod demo;
pub mod duration;
pub mod encryption;
pub mod events;
pub mod export;
pub mod failure_detection;
pub mod health;
pub mod history;
pub mod kv;
pub mod left_out;
pub mod membership;
pub mod mirror;
pub mod observer;
pub mod problem;
pub mod process;
pub mod purge;
pub mod query;
pub mod ring;
pub mod service;
pub mod state;
pub mod tags;

#[cfg(test)]
mod openapi;

/// The OpenAPI 3.1 description of an agent's API.
pub const OPENAPI: &str = include_str!("../openapi.json");
/// The same for the routes that only `bruit demo` serves.
pub const DEMO_OPENAPI: &str = include_str!("../openapi-demo.json");
