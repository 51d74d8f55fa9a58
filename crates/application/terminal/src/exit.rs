//! The exit codes, which `bruit --help` lists.

#![expect(missing_docs, reason = "the names are those of the help")]

pub const FAILED: u8 = 1;
pub const USAGE: u8 = 2;
pub const UNREACHABLE: u8 = 3;
pub const DENIED: u8 = 4;
pub const PARTIAL: u8 = 5;
pub const NOT_FOUND: u8 = 6;
pub const CONFLICT: u8 = 7;
pub const TIMEOUT: u8 = 8;
/// `EX_CONFIG` in sysexits.h.
pub const BAD_CONFIG: u8 = 78;
