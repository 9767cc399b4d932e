//! The message `WriteBlock` of `tidemark.proto`, written by hand.
//!
//! Rows in time order have a table number and a run end each. Generated code passes every byte of those through the
//! buffer's traits, which costs more than the rows do. This reads and writes the same bytes in slices.

use bytes::{Buf, BufMut, Bytes};
use model::varint;
use prost::encoding::{self, DecodeContext, WireType, uint32, uint64};
use prost::{DecodeError, Message};

/// Rows of one super table or normal table for one vgroup. Consecutive rows of the same table form a run. See
/// [`crate::write::WriteBlock`] for the invariants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct WriteBlock {
    /// The vgroup.
    pub vgroup: u32,
    /// The super table, or 0 for a normal table.
    pub stable: u64,
    /// For each column of the frame, its id.
    pub column_ids: Vec<u32>,
    /// For each run, the table's number in this stream.
    pub tables: Vec<u32>,
    /// For each run, its end row, exclusive.
    pub ends: Vec<u32>,
    /// The rows.
    pub frame: Bytes,
}

const VGROUP: u32 = 1;
const STABLE: u32 = 2;
const COLUMN_IDS: u32 = 3;
const TABLES: u32 = 4;
const ENDS: u32 = 5;
const FRAME: u32 = 6;

impl WriteBlock {
    /// The lists that are not empty, with their field numbers.
    fn lists(&self) -> impl Iterator<Item = (u32, &Vec<u32>)> {
        let lists = [(COLUMN_IDS, &self.column_ids), (TABLES, &self.tables), (ENDS, &self.ends)];
        lists.into_iter().filter(|(_, list)| !list.is_empty())
    }
}

impl Message for WriteBlock {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        if self.vgroup != 0 {
            uint32::encode(VGROUP, &self.vgroup, buf);
        }
        if self.stable != 0 {
            uint64::encode(STABLE, &self.stable, buf);
        }
        for (tag, list) in self.lists() {
            encoding::bytes::encode(tag, &pack(list), buf);
        }
        if !self.frame.is_empty() {
            encoding::bytes::encode(FRAME, &self.frame, buf);
        }
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        let list = match tag {
            VGROUP => return uint32::merge(wire_type, &mut self.vgroup, buf, ctx),
            STABLE => return uint64::merge(wire_type, &mut self.stable, buf, ctx),
            FRAME => return encoding::bytes::merge(wire_type, &mut self.frame, buf, ctx),
            COLUMN_IDS => &mut self.column_ids,
            TABLES => &mut self.tables,
            ENDS => &mut self.ends,
            _ => return encoding::skip_field(wire_type, tag, buf, ctx),
        };
        if wire_type != WireType::LengthDelimited {
            return uint32::merge_repeated(wire_type, list, buf, ctx);
        }
        let mut packed = Bytes::new();
        encoding::bytes::merge(wire_type, &mut packed, buf, ctx)?;
        unpack(&packed, list)
    }

    fn encoded_len(&self) -> usize {
        let delimited = |tag, len: usize| encoding::key_len(tag) + prost::length_delimiter_len(len) + len;
        let vgroup = if self.vgroup == 0 { 0 } else { uint32::encoded_len(VGROUP, &self.vgroup) };
        let stable = if self.stable == 0 { 0 } else { uint64::encoded_len(STABLE, &self.stable) };
        let lists: usize = self.lists().map(|(tag, list)| delimited(tag, packed_len(list))).sum();
        let frame = if self.frame.is_empty() { 0 } else { delimited(FRAME, self.frame.len()) };
        vgroup + stable + lists + frame
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

fn packed_len(list: &[u32]) -> usize {
    let extra_bytes = |value: &u32| {
        u32::from(value >> 7 != 0)
            + u32::from(value >> 14 != 0)
            + u32::from(value >> 21 != 0)
            + u32::from(value >> 28 != 0)
    };
    // Sums of 32 bits are vectorized.
    let chunks = list.chunks(1 << 16).map(|chunk| chunk.iter().map(extra_bytes).sum::<u32>() as usize);
    list.len() + chunks.sum::<usize>()
}

fn pack(list: &[u32]) -> Vec<u8> {
    let mut packed = Vec::with_capacity(packed_len(list));
    for &value in list {
        varint::put(value.into(), &mut packed);
    }
    packed
}

fn unpack(mut packed: &[u8], list: &mut Vec<u32>) -> Result<(), DecodeError> {
    list.reserve(packed.len() / 2);
    loop {
        let (value, rest) = match *packed {
            [] => return Ok(()),
            [a, ref rest @ ..] if a < 0x80 => (u32::from(a), rest),
            [a, b, ref rest @ ..] if b < 0x80 => (u32::from(a & 0x7f) | (u32::from(b) << 7), rest),
            [a, b, c, ref rest @ ..] if c < 0x80 => {
                (u32::from(a & 0x7f) | (u32::from(b & 0x7f) << 7) | (u32::from(c) << 14), rest)
            }
            _ => {
                let (mut value, mut rest) = (0, packed);
                uint32::merge(WireType::Varint, &mut value, &mut rest, DecodeContext::default())?;
                (value, rest)
            }
        };
        list.push(value);
        packed = rest;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What would be generated.
    #[derive(Clone, PartialEq, prost::Message)]
    struct Generated {
        #[prost(uint32, tag = "1")]
        vgroup: u32,
        #[prost(uint64, tag = "2")]
        stable: u64,
        #[prost(uint32, repeated, tag = "3")]
        column_ids: Vec<u32>,
        #[prost(uint32, repeated, tag = "4")]
        tables: Vec<u32>,
        #[prost(uint32, repeated, tag = "5")]
        ends: Vec<u32>,
        #[prost(bytes = "bytes", tag = "6")]
        frame: Bytes,
    }

    fn by_hand(generated: Generated) -> WriteBlock {
        let Generated { vgroup, stable, column_ids, tables, ends, frame } = generated;
        WriteBlock { vgroup, stable, column_ids, tables, ends, frame }
    }

    fn list() -> impl Strategy<Value = Vec<u32>> {
        prop::collection::vec((any::<u32>(), 0..32_u32).prop_map(|(value, shift)| value >> shift), 0..40)
    }

    proptest! {
        #[test]
        fn bytes_are_those_of_generated_code(
            (vgroup, stable) in (0..3_u32, 0..3_u64),
            (column_ids, tables, ends) in (list(), list(), list()),
            frame in prop::collection::vec(any::<u8>(), 0..3),
            (at, byte) in (any::<prop::sample::Index>(), any::<u8>()),
        ) {
            let generated = Generated { vgroup, stable, column_ids, tables, ends, frame: frame.into() };
            let (mut bytes, block) = (generated.encode_to_vec(), by_hand(generated));
            prop_assert_eq!(&block.encode_to_vec(), &bytes);
            prop_assert_eq!(block.encoded_len(), bytes.len());
            prop_assert_eq!(WriteBlock::decode(&bytes[..]).unwrap(), block);
            // An unpacked table number, more of them packed, an unknown field, and then damage.
            bytes.extend([4_u8 << 3, 7, (4 << 3) | 2, 2, 8, 9, 9 << 3, 1]);
            prop_assert!(WriteBlock::decode(&bytes[..]).unwrap().tables.ends_with(&[7, 8, 9]));
            let at = at.index(bytes.len());
            bytes[at] = byte;
            prop_assert_eq!(WriteBlock::decode(&bytes[..]).ok(), Generated::decode(&bytes[..]).ok().map(by_hand));
        }
    }
}
