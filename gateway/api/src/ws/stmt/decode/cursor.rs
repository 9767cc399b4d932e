//! Bounds-checked reads of little-endian data.

use std::fmt::Display;

use model::{Error, Result};

use crate::ws::request::protocol_error;

pub(super) fn malformed(detail: impl Display) -> Error {
    protocol_error(format!("malformed bind data: {detail}"))
}

/// The bytes that are left to read.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub &'a [u8]);

impl<'a> Cursor<'a> {
    pub fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        let left = self.0.len();
        self.0
            .split_off(..length)
            .ok_or_else(|| malformed(format_args!("a field needs {length} bytes, and {left} are left")))
    }

    /// A cursor over the next `count` items of `width` bytes.
    pub fn items(&mut self, count: usize, width: usize) -> Result<Self> {
        self.take(count.saturating_mul(width)).map(Self)
    }

    /// A cursor that starts `offset` bytes ahead.
    pub fn at(mut self, offset: usize) -> Result<Self> {
        self.take(offset).map(|_| self)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N)?.try_into().map_err(Error::internal)
    }

    pub fn u16(&mut self) -> Result<usize> {
        Ok(u16::from_le_bytes(self.array()?).into())
    }

    /// Also for signed lengths: a negative one fails the bounds check that follows.
    pub fn u32(&mut self) -> Result<usize> {
        Ok(u32::from_le_bytes(self.array()?) as usize)
    }

    pub fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_le_bytes)
    }
}
