//! Reads the fields of a request.

use model::varint;

/// The most elements in all arrays of one request. It bounds the memory of the decoded request.
const ELEMENTS_MAX: usize = 100_000;

/// Why a request cannot be decoded. It closes the connection, because the protocol has no reply for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed(pub &'static str);

pub(crate) type Decoded<T> = Result<T, Malformed>;

/// A cursor that borrows strings and bytes from its input, and allocates only for elements that it has read.
#[derive(Clone, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    elements_left: usize,
    is_flexible: bool,
}

impl<'a> Reader<'a> {
    pub const fn new(input: &'a [u8]) -> Self {
        Self::with_layout(input, false)
    }

    /// In a flexible version, lengths are varints and each structure ends with [`Self::tags`].
    pub const fn with_layout(input: &'a [u8], is_flexible: bool) -> Self {
        Self { rest: input, elements_left: ELEMENTS_MAX, is_flexible }
    }

    /// The bytes that have not been read.
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    pub fn take(&mut self, count: usize) -> Decoded<&'a [u8]> {
        self.rest.split_off(..count).ok_or(Malformed("a length exceeds the rest of the request"))
    }

    #[inline]
    pub fn i8(&mut self) -> Decoded<i8> {
        self.fixed().map(i8::from_be_bytes)
    }

    pub fn i16(&mut self) -> Decoded<i16> {
        self.fixed().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Decoded<i32> {
        self.fixed().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Decoded<i64> {
        self.fixed().map(i64::from_be_bytes)
    }

    /// A zigzag varint of up to 64 bits.
    #[inline]
    pub fn varint(&mut self) -> Decoded<i64> {
        self.unsigned_varint().map(varint::unzigzag)
    }

    /// Skips the tagged fields at the end of a structure. Only flexible versions have them.
    pub fn tags(&mut self) -> Decoded<()> {
        if self.is_flexible {
            for _ in 0..self.unsigned_varint()? {
                let (_tag, size) = (self.unsigned_varint()?, self.unsigned_varint()?);
                self.take(usize::try_from(size).unwrap_or(usize::MAX))?;
            }
        }
        Ok(())
    }

    pub fn string(&mut self) -> Decoded<&'a str> {
        self.nullable_string()?.ok_or(Malformed("a required string is null"))
    }

    pub fn nullable_string(&mut self) -> Decoded<Option<&'a str>> {
        let Some(count) = self.length(Self::i16)? else { return Ok(None) };
        str::from_utf8(self.take(count)?).map(Some).map_err(|_| Malformed("a string is not UTF-8"))
    }

    /// Null reads as empty, because some clients send it for that.
    pub fn bytes(&mut self) -> Decoded<&'a [u8]> {
        Ok(self.nullable_bytes()?.unwrap_or_default())
    }

    pub fn nullable_bytes(&mut self) -> Decoded<Option<&'a [u8]>> {
        self.length(Self::i32)?.map(|count| self.take(count)).transpose()
    }

    /// Null reads as empty, because some clients send it for that.
    pub fn array<T>(&mut self, element: impl FnMut(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        Ok(self.nullable_array(element)?.unwrap_or_default())
    }

    pub fn nullable_array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Decoded<T>,
    ) -> Decoded<Option<Vec<T>>> {
        let Some(count) = self.length(Self::i32)? else { return Ok(None) };
        self.elements_left =
            self.elements_left.checked_sub(count).ok_or(Malformed("the arrays have too many elements"))?;
        let mut elements = Vec::new();
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }

    /// `None` for null. `read` gives the length outside flexible versions, and its type bounds it in all versions.
    fn length<T: TryFrom<u64> + Into<i64>>(
        &mut self,
        read: fn(&mut Self) -> Decoded<T>,
    ) -> Decoded<Option<usize>> {
        let length = if self.is_flexible {
            let Some(length) = self.unsigned_varint()?.checked_sub(1) else { return Ok(None) };
            T::try_from(length).map_err(|_| Malformed("a length is too large"))?
        } else {
            read(self)?
        };
        let length: i64 = length.into();
        if length == -1 {
            return Ok(None);
        }
        usize::try_from(length).map(Some).map_err(|_| Malformed("a length is negative"))
    }

    #[inline]
    fn unsigned_varint(&mut self) -> Decoded<u64> {
        let is_short = self.rest.len() < varint::BYTES_MAX;
        let reason = if is_short { "the request is truncated" } else { "a varint is too long" };
        varint::read(&mut self.rest).ok_or(Malformed(reason))
    }

    #[inline]
    fn fixed<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (field, rest) = self.rest.split_first_chunk().ok_or(Malformed("the request is truncated"))?;
        self.rest = rest;
        Ok(*field)
    }
}
