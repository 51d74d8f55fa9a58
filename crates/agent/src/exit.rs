//! The exit codes, which `bruit --help` lists.

pub(crate) const FAILED: u8 = 1;
pub(crate) const USAGE: u8 = 2;
pub(crate) const UNREACHABLE: u8 = 3;
pub(crate) const DENIED: u8 = 4;
pub(crate) const PARTIAL: u8 = 5;
pub(crate) const NOT_FOUND: u8 = 6;
pub(crate) const CONFLICT: u8 = 7;
pub(crate) const TIMEOUT: u8 = 8;
