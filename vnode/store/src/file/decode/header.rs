//! Page headers, which are Thrift structs in the compact protocol. The `parquet` crate does not export its parser.

use super::varint;

/// Field ids of the structs in a page header are below this.
const FIELDS: usize = 9;
/// A page header contains the header of its kind of page, which contains statistics.
const DEPTH_MAX: usize = 3;

/// How the values of a page are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Plain,
    Dictionary,
    Rle,
    Delta,
    DeltaLengths,
    DeltaPrefixes,
    ByteStreamSplit,
}

/// What a page contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Dictionary,
    /// Definition levels are compressed together with the values.
    DataV1,
    /// Definition levels precede the compressed values.
    DataV2 {
        levels_bytes: usize,
        is_compressed: bool,
    },
}

/// The fields of a page header that decoding needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) kind: Kind,
    pub(super) encoding: Encoding,
    /// Values, including NULLs.
    pub(super) rows: usize,
    pub(super) uncompressed_bytes: usize,
    pub(super) compressed_bytes: usize,
}

/// The integer and boolean fields of a struct, by id.
type Fields = [Option<i64>; FIELDS];

impl Header {
    /// Consumes a header from the front of `bytes`.
    pub(super) fn parse(bytes: &mut &[u8]) -> Option<Self> {
        let mut inner = Fields::default();
        let [_, kind, uncompressed, compressed, ..] = fields(bytes, &mut inner, 1)?;
        let size = |field: Option<i64>| usize::try_from(i32::try_from(field?).ok()?).ok();
        let (kind, rows, encoding) = match (kind?, inner) {
            // Definition levels are always RLE.
            (0, [_, rows, encoding, Some(3), ..]) => (Kind::DataV1, rows, encoding),
            (2, [_, rows, Some(0 | 2), ..]) => (Kind::Dictionary, rows, Some(0)),
            (3, [_, rows, _, _, encoding, levels, Some(0), compressed, _]) => {
                let is_compressed = compressed != Some(0);
                (Kind::DataV2 { levels_bytes: size(levels)?, is_compressed }, rows, encoding)
            }
            _ => return None,
        };
        let encoding = match encoding? {
            0 => Encoding::Plain,
            2 | 8 => Encoding::Dictionary,
            3 => Encoding::Rle,
            5 => Encoding::Delta,
            6 => Encoding::DeltaLengths,
            7 => Encoding::DeltaPrefixes,
            9 => Encoding::ByteStreamSplit,
            _ => return None,
        };
        let (uncompressed_bytes, compressed_bytes) = (size(uncompressed)?, size(compressed)?);
        Some(Self { kind, encoding, rows: size(rows)?, uncompressed_bytes, compressed_bytes })
    }
}

/// Consumes a struct. `inner` receives the fields of the last struct directly within it.
fn fields(bytes: &mut &[u8], inner: &mut Fields, depth: usize) -> Option<Fields> {
    let (mut found, mut id) = (Fields::default(), 0_usize);
    loop {
        let tag = *bytes.split_off_first()?;
        id = match tag >> 4 {
            0 if tag == 0 => return Some(found),
            0 => usize::try_from(varint::signed(bytes)?).ok()?,
            step => id.checked_add(usize::from(step))?,
        };
        let value = match tag & 0x0f {
            1 => 1,
            2 => 0,
            4..=6 => varint::signed(bytes)?,
            8 => {
                let length = varint::size(bytes)?;
                bytes.split_off(..length)?;
                continue;
            }
            12 if depth < DEPTH_MAX => {
                *inner = fields(bytes, &mut Fields::default(), depth + 1)?;
                continue;
            }
            _ => return None,
        };
        if let Some(field) = found.get_mut(id) {
            *field = Some(value);
        }
    }
}
