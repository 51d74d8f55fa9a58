//! Integration tests of `bruit-wire`.

#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod encryption;
mod hostile;
mod rotation;
mod streams;
mod vectors;
