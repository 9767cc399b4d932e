//! The symbol table of a version 2.0 request. A series lists its labels as indexes into it.

use bytes::Bytes;
use model::{Code, Error, Result};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::prometheus::wire::{invalid, next_message, take_message, version_1, version_2};

/// Makes a reservation at least this many bytes, and releases it when it is dropped.
type Reserve = Box<dyn FnMut(usize) -> Result<()> + Send + Sync>;

pub(super) struct Symbols {
    body: Bytes,
    /// Where each symbol starts and ends in `body`.
    ranges: Vec<(usize, usize)>,
    _memory: Reserve,
}

impl Symbols {
    /// The symbols can come before, between or after the series.
    pub fn read(body: Bytes, mut reserve: Reserve) -> Result<Self> {
        let (mut rest, mut ranges) = (&body[..], Vec::new());
        while let Some((number, field)) = next_message(&mut rest)? {
            match number {
                version_1::SERIES => {
                    return Err(invalid("the message is of version 1.0, but Content-Type says 2.0"));
                }
                version_2::SYMBOL if ranges.is_empty() && !field.is_empty() => {
                    return Err(invalid("the first symbol must be the empty string"));
                }
                version_2::SYMBOL => {
                    if ranges.len() == ranges.capacity() {
                        let added = ranges.len().max(64);
                        reserve((ranges.len() + added) * size_of::<(usize, usize)>())?;
                        ranges.reserve_exact(added);
                    }
                    let end = body.len() - rest.len();
                    ranges.push((end - field.len(), end));
                }
                _ => {}
            }
        }
        Ok(Self { body, ranges, _memory: reserve })
    }

    pub fn get(&self, reference: u64) -> Option<&[u8]> {
        let &(start, end) = self.ranges.get(usize::try_from(reference).ok()?)?;
        self.body.get(start..end)
    }

    /// Checks the encoding of all series and the size of their labels, before anything is written. A short request can
    /// refer to long symbols many times. Returns the number of exemplars.
    pub fn check_series(&self, label_bytes_max: usize) -> Result<u64> {
        let (mut rest, mut label_bytes, mut exemplars) = (&self.body[..], 0_usize, 0);
        while let Some((number, mut series)) = next_message(&mut rest)? {
            if number != version_2::SERIES {
                continue;
            }
            for_each_reference(series, |reference| {
                label_bytes = label_bytes.saturating_add(self.get(reference).map_or(0, <[u8]>::len));
            })?;
            while let Some((number, _)) = next_message(&mut series)? {
                exemplars += u64::from(number == version_2::EXEMPLAR);
            }
        }
        if label_bytes > label_bytes_max {
            let sizes = format!("label_bytes={label_bytes} label_bytes_max={label_bytes_max}");
            return Err(Error::with(Code::RequestTooLarge, sizes));
        }
        Ok(exemplars)
    }
}

/// Visits the label references of a series, which may be packed or not.
pub(super) fn for_each_reference(mut series: &[u8], mut visit: impl FnMut(u64)) -> Result<()> {
    while !series.is_empty() {
        match decode_key(&mut series).map_err(invalid)? {
            (version_2::LABEL_REFERENCES, WireType::Varint) => {
                visit(decode_varint(&mut series).map_err(invalid)?)
            }
            (version_2::LABEL_REFERENCES, WireType::LengthDelimited) => {
                let mut packed = take_message(&mut series)?;
                while !packed.is_empty() {
                    visit(decode_varint(&mut packed).map_err(invalid)?);
                }
            }
            (number, wire_type) => {
                skip_field(wire_type, number, &mut series, DecodeContext::default()).map_err(invalid)?;
            }
        }
    }
    Ok(())
}
