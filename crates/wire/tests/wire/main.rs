//! Integration tests of `bruit-wire`.

mod hostile;
mod sealing;
mod streams;
mod vectors;
