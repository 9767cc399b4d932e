//! Kafka's primitive types, in the classic and the flexible versions of requests. Integers are big-endian.

mod reader;
mod writer;

pub(crate) use self::reader::{Decoded, Malformed, Reader};
pub(crate) use self::writer::Writer;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_has_kafkas_layout_and_round_trips() {
        let mut out = Writer::default();
        out.i8(-1).i16(2).i32(3).i64(4).bool(true).string("é").nullable_string(None).bytes(b"x");
        out.array([5, 6], |out, item| {
            out.i16(item);
        });
        let expected = b"\xff\0\x02\0\0\0\x03\0\0\0\0\0\0\0\x04\x01\0\x02\xc3\xa9\xff\xff\0\0\0\x01x\0\0\0\x02\0\x05\0\x06";
        assert_eq!(out.buffer, expected);

        let mut input = Reader::new(&out.buffer);
        assert_eq!((input.i8(), input.i16(), input.i32(), input.i64()), (Ok(-1), Ok(2), Ok(3), Ok(4)));
        assert_eq!((input.i8(), input.string(), input.nullable_string()), (Ok(1), Ok("é"), Ok(None)));
        assert_eq!((input.bytes(), input.array(Reader::i16)), (Ok(&b"x"[..]), Ok(vec![5, 6])));
        assert!(input.rest().is_empty());
    }

    #[test]
    fn flexible_versions_have_varint_lengths_and_tagged_fields() {
        let mut out = Writer { is_flexible: true, ..Writer::default() };
        out.string("é").nullable_string(None).bytes(b"x");
        out.array(0..127, |out, item| {
            out.i8(item).tags();
        });
        assert_eq!(out.buffer[..12], *b"\x03\xc3\xa9\0\x02x\x80\x01\0\0\x01\0");
        // Two tagged fields, and a null array.
        out.raw(b"\x02\0\x01a\x07\0\0");

        let mut input = Reader::with_layout(&out.buffer, true);
        assert_eq!(
            (input.string(), input.nullable_string(), input.bytes()),
            (Ok("é"), Ok(None), Ok(&b"x"[..]))
        );
        let items = input.array(|input| input.i8().and_then(|item| input.tags().map(|()| item)));
        assert_eq!(items, Ok(Vec::from_iter(0..127)));
        assert_eq!((input.tags(), input.nullable_array(Reader::i8)), (Ok(()), Ok(None)));
        assert!(input.rest().is_empty());
    }

    #[test]
    fn flexible_lengths_have_the_same_limits() {
        let mut out = Writer { is_flexible: true, ..Writer::default() };
        out.bytes(&[b'a'; 32_768]);
        assert!(Reader::with_layout(&out.buffer, true).string().is_err());
        assert!(Reader::with_layout(b"\xff\xff\xff\xff\x07a", true).array(Reader::i8).is_err());
        assert!(Reader::with_layout(b"\xff\xff\xff\xff\x07\0\0", true).tags().is_err());
        assert!(Reader::with_layout(b"\x01\0\x02a", true).tags().is_err());
    }

    #[test]
    fn lengths_are_checked_against_the_input() {
        assert!(Reader::new(b"\x7f\xff\xff\xffa").array(Reader::i8).is_err());
        assert!(Reader::new(b"\x7f\xff\xff\xffa").bytes().is_err());
        assert!(Reader::new(b"\xff\xff\xff\xfe").nullable_bytes().is_err());
        assert!(Reader::new(b"\xff\xff").string().is_err());
        assert!(Reader::new(b"\0\x01\xff").string().is_err());
        assert_eq!(Reader::new(b"\xff\xff\xff\xff").nullable_array(Reader::i8), Ok(None));
    }

    #[test]
    fn nested_arrays_share_one_limit() {
        let read = |arrays: usize| {
            let mut out = Writer::default();
            out.array(0..arrays, |out, _| {
                out.bytes(&[0; 40_000]);
            });
            Reader::new(&out.buffer).array(|input| input.array(Reader::i8)).map(|arrays| arrays.len())
        };
        assert_eq!(read(2), Ok(2));
        assert!(read(3).is_err());
    }

    #[test]
    fn a_long_string_is_cut_at_a_character() {
        let mut out = Writer::default();
        out.string(&"é".repeat(20_000));
        assert_eq!(Reader::new(&out.buffer).string().map(str::len), Ok(32_766));
    }
}
