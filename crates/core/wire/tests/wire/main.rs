//! Integration tests of `bruit-wire`.

mod encryption;
mod hostile;
mod rotation;
mod streams;
mod vectors;
