//! Reads MessagePack as Go's encoder writes it: strings and bytes share a type, and nil stands for
//! any empty value.
//!
//! The reader borrows from its input and never recurses on it, so neither a length nor nesting can
//! exhaust memory.

use super::DecodeError;
use rmp::Marker;
use rmp::decode::{self, NumValueReadError};

/// The unread part of a buffer.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads `length` bytes that have no header.
    pub(super) fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        self.0.split_off(..length).ok_or(DecodeError::Truncated)
    }

    /// Reads an integer of any width that is not negative.
    pub(super) fn unsigned(&mut self) -> Result<u64, DecodeError> {
        decode::read_int(&mut self.0).map_err(|error| match error {
            NumValueReadError::InvalidMarkerRead(_) | NumValueReadError::InvalidDataRead(_) => {
                DecodeError::Truncated
            }
            NumValueReadError::TypeMismatch(_) | NumValueReadError::OutOfRange => {
                DecodeError::Expected("an unsigned integer")
            }
        })
    }

    /// Reads a string or a byte string.
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        match self.head()? {
            Head::Nil => Ok(&[]),
            Head::Bytes(length) => self.take(length),
            _ => Err(DecodeError::Expected("a string")),
        }
    }

    /// Calls `item` to read each item of an array.
    pub(super) fn array(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        match self.head()? {
            Head::Nil => Ok(()),
            Head::Array(length) => (0..length).try_for_each(|_| item(self)),
            _ => Err(DecodeError::Expected("an array")),
        }
    }

    /// Calls `value` with each key of a map, to read or skip the value that follows it.
    pub(super) fn map(
        &mut self,
        mut value: impl FnMut(&'a [u8], &mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        match self.head()? {
            Head::Nil => Ok(()),
            Head::Map(length) => (0..length).try_for_each(|_| value(self.bytes()?, self)),
            _ => Err(DecodeError::Expected("a map")),
        }
    }

    /// Skips one value of any type.
    pub(super) fn skip(&mut self) -> Result<(), DecodeError> {
        let mut remaining: usize = 1;
        while remaining > 0 {
            let nested = match self.head()? {
                Head::Nil => 0,
                Head::Bytes(length) | Head::Other(length) => self.take(length).map(|_| 0)?,
                Head::Array(length) => length,
                Head::Map(length) => length.saturating_mul(2),
            };
            remaining = (remaining - 1).saturating_add(nested);
        }
        Ok(())
    }

    fn head(&mut self) -> Result<Head, DecodeError> {
        Ok(match decode::read_marker(&mut self.0).map_err(|_| DecodeError::Truncated)? {
            Marker::Null => Head::Nil,
            Marker::FixStr(length) => Head::Bytes(length.into()),
            Marker::Str8 | Marker::Bin8 => Head::Bytes(self.length(1)?),
            Marker::Str16 | Marker::Bin16 => Head::Bytes(self.length(2)?),
            Marker::Str32 | Marker::Bin32 => Head::Bytes(self.length(4)?),
            Marker::FixArray(length) => Head::Array(length.into()),
            Marker::Array16 => Head::Array(self.length(2)?),
            Marker::Array32 => Head::Array(self.length(4)?),
            Marker::FixMap(length) => Head::Map(length.into()),
            Marker::Map16 => Head::Map(self.length(2)?),
            Marker::Map32 => Head::Map(self.length(4)?),
            Marker::FixPos(_) | Marker::FixNeg(_) | Marker::True | Marker::False => Head::Other(0),
            Marker::U8 | Marker::I8 => Head::Other(1),
            Marker::U16 | Marker::I16 => Head::Other(2),
            Marker::U32 | Marker::I32 | Marker::F32 => Head::Other(4),
            Marker::U64 | Marker::I64 | Marker::F64 => Head::Other(8),
            // An extension has a type byte before its data.
            Marker::FixExt1 => Head::Other(2),
            Marker::FixExt2 => Head::Other(3),
            Marker::FixExt4 => Head::Other(5),
            Marker::FixExt8 => Head::Other(9),
            Marker::FixExt16 => Head::Other(17),
            Marker::Ext8 => Head::Other(self.length(1)?.saturating_add(1)),
            Marker::Ext16 => Head::Other(self.length(2)?.saturating_add(1)),
            Marker::Ext32 => Head::Other(self.length(4)?.saturating_add(1)),
            Marker::Reserved => return Err(DecodeError::Expected("a MessagePack value")),
        })
    }

    /// Reads a big-endian length of `width` bytes.
    fn length(&mut self, width: usize) -> Result<usize, DecodeError> {
        Ok(self.take(width)?.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte)))
    }
}

/// The type of a value, with the number of bytes, items or entries that follow.
enum Head {
    Nil,
    Bytes(usize),
    Array(usize),
    Map(usize),
    Other(usize),
}

/// Converts a string from the wire, which Go does not require to be UTF-8.
pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
