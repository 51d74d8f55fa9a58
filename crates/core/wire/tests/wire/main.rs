//! Integration tests of `bruit-wire`.

mod encryption;
mod hostile;
mod streams;
mod vectors;
