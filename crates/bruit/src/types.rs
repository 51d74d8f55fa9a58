//! The lowest layer: the errors and events that all other layers return. It contains no I/O.

pub mod address;
pub mod capture;
pub(crate) mod error;
pub(crate) mod event;
pub mod exposition;
pub mod protocols;
pub mod text;
#[cfg(feature = "kv")]
pub(crate) mod write;
