//! Integers of the Data body: LEB128 where small numbers are usual, fixed little-endian where they are patched later.

use model::varint::unzigzag;

use super::RecordError;

/// Reads from the front and never past the end.
pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    pub(super) at: usize,
}

impl<'a> Cursor<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    pub(super) fn slice(&mut self, len: usize) -> Result<&'a [u8], RecordError> {
        let end = self.at.saturating_add(len);
        let found = self.bytes.get(self.at..end);
        let found = found.ok_or(RecordError::Truncated { at: self.at, have: self.bytes.len() })?;
        self.at = end;
        Ok(found)
    }

    pub(super) fn u8(&mut self) -> Result<u8, RecordError> {
        self.slice(1)?.first().copied().ok_or(RecordError::Truncated { at: self.at, have: self.bytes.len() })
    }

    pub(super) fn u32(&mut self) -> Result<u32, RecordError> {
        let bytes = self.slice(4)?;
        Ok(u32::from_le_bytes(bytes.try_into().unwrap_or_default()))
    }

    pub(super) fn i64(&mut self) -> Result<i64, RecordError> {
        let bytes = self.slice(8)?;
        Ok(i64::from_le_bytes(bytes.try_into().unwrap_or_default()))
    }

    /// Reads a varint. Each run of rows has two, and nearly all take one byte.
    #[inline]
    pub(super) fn varint(&mut self) -> Result<u64, RecordError> {
        match self.bytes.get(self.at) {
            Some(&byte) if byte < 0x80 => {
                self.at += 1;
                Ok(u64::from(byte))
            }
            _ => self.long_varint(),
        }
    }

    #[inline(never)]
    fn long_varint(&mut self) -> Result<u64, RecordError> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                return Err(RecordError::Invalid("varint exceeds 64 bits"));
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(RecordError::Invalid("varint exceeds 64 bits"))
    }

    #[inline]
    pub(super) fn signed(&mut self) -> Result<i64, RecordError> {
        self.varint().map(unzigzag)
    }

    /// A varint that must fit the type asked for.
    #[inline]
    pub(super) fn number<T: TryFrom<u64>>(&mut self) -> Result<T, RecordError> {
        T::try_from(self.varint()?).map_err(|_| RecordError::Invalid("number out of range"))
    }

    /// Reads a count of items that take at least one byte each. It is checked against the length of the body, so a corrupt
    /// count cannot cause a large allocation.
    pub(super) fn count(&mut self) -> Result<usize, RecordError> {
        let count: usize = self.number()?;
        if count > self.bytes.len().saturating_sub(self.at) {
            return Err(RecordError::Truncated { at: self.at, have: self.bytes.len() });
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back() {
        for value in [0, 1, 127, 128, 300, u64::from(u32::MAX), u64::MAX] {
            let mut out = Vec::new();
            model::varint::put(value, &mut out);
            let mut cursor = Cursor::new(&out);
            assert_eq!((cursor.varint().unwrap(), cursor.at), (value, out.len()));
        }
        assert!(Cursor::new(&[0xff; 11]).varint().is_err());
        assert!(Cursor::new(&[0x80]).varint().is_err());
    }
}
