//! Writes the fields of a response.

use model::varint;

use crate::errors::ErrorCode;

const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Appends fields to a buffer. Each method returns the writer, so that calls can be chained.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    /// A response starts with its size and header, so positions in it are not those of the body.
    pub buffer: Vec<u8>,
    /// In a flexible version, lengths are varints and each structure ends with [`Self::tags`].
    pub is_flexible: bool,
}

impl Writer {
    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.i8(value.into())
    }

    pub fn i8(&mut self, value: i8) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i16(&mut self, value: i16) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i32(&mut self, value: i32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn error(&mut self, code: ErrorCode) -> &mut Self {
        self.i16(code as i16)
    }

    /// Cuts `text` to the 32,767 bytes that a string can have.
    pub fn string(&mut self, text: &str) -> &mut Self {
        let text = text.get(..text.floor_char_boundary(STRING_BYTES_MAX)).unwrap_or_default();
        if self.is_flexible {
            return self.bytes(text.as_bytes());
        }
        self.i16(i16::try_from(text.len()).unwrap_or(i16::MAX)).raw(text.as_bytes())
    }

    pub fn nullable_string(&mut self, text: Option<&str>) -> &mut Self {
        match text {
            Some(text) => self.string(text),
            None if self.is_flexible => self.i8(0),
            None => self.i16(-1),
        }
    }

    /// Ends a structure without tagged fields. Only flexible versions have their count.
    pub fn tags(&mut self) -> &mut Self {
        if self.is_flexible { self.i8(0) } else { self }
    }

    /// Writes `bytes` after their length.
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.count(bytes.len()).raw(bytes)
    }

    /// Writes `bytes` without a length.
    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.buffer.extend_from_slice(bytes);
        self
    }

    /// The length of an array or of bytes. A response in which it overflows is too large to be sent.
    pub fn count(&mut self, count: usize) -> &mut Self {
        if self.is_flexible {
            varint::put(count as u64 + 1, &mut self.buffer);
            return self;
        }
        self.i32(i32::try_from(count).unwrap_or(i32::MAX))
    }

    pub fn array<T>(
        &mut self,
        elements: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) -> &mut Self {
        let (at, mut count) = (self.buffer.len(), 0);
        self.count(0);
        for element in elements {
            write(self, element);
            count += 1;
        }
        self.set_count(at, count)
    }

    /// Replaces the length 0 that was written at the position `at` of the buffer. In a flexible version, this may move
    /// the bytes behind it.
    pub fn set_count(&mut self, at: usize, count: usize) -> &mut Self {
        if self.is_flexible {
            let mut field = Vec::new();
            varint::put(count as u64 + 1, &mut field);
            if at < self.buffer.len() {
                self.buffer.splice(at..=at, field);
            }
        } else if let Some(field) = self.buffer.get_mut(at..).and_then(<[u8]>::first_chunk_mut::<4>) {
            *field = i32::try_from(count).unwrap_or(i32::MAX).to_be_bytes();
        }
        self
    }
}
