//! The labels of a series.

use ingest::points::{Chunk, Field, PointError, PointResult, Scalar, SeriesId};
use model::limits::TAGS_MAX;
use model::{Code, Error, Result};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::symbols::{Symbols, for_each_reference};
use crate::prometheus::wire::{Label, NAME_LABEL, invalid, next_message, version_1};

/// A series is scanned for labels again in each chunk, so its length must be bounded.
const SERIES_BYTES_MAX: usize = 8 << 20;
/// A chunk must have room for samples beside the labels.
const LABEL_BYTES_MAX: usize = 128 << 10;

/// The undecoded labels of one series.
#[derive(Default)]
pub(super) struct Labels {
    /// The labels as version 1.0 encodes them. This identifies the series in both versions.
    key: Vec<u8>,
    count: usize,
    /// Why `key` lacks labels.
    fault: Option<Fault>,
}

#[derive(Clone, Copy)]
enum Fault {
    TooLarge,
    UnknownSymbol(u64),
    NameWithoutValue,
}

impl Labels {
    /// Replaces the labels with those of `series`. Only version 2.0 has `symbols`.
    pub fn read(&mut self, mut series: &[u8], symbols: Option<&Symbols>) -> Result<()> {
        if series.len() > SERIES_BYTES_MAX {
            return Err(Error::with(
                Code::RequestTooLarge,
                format!("one series exceeds {SERIES_BYTES_MAX} bytes"),
            ));
        }
        self.key.clear();
        (self.count, self.fault) = (0, None);
        if let Some(symbols) = symbols {
            return self.resolve(series, symbols);
        }
        while let Some((number, label)) = next_message(&mut series)? {
            if number == version_1::LABEL && self.begin_label(label.len()) {
                self.key.extend_from_slice(label);
            }
        }
        Ok(())
    }

    fn resolve(&mut self, series: &[u8], symbols: &Symbols) -> Result<()> {
        let field_bytes = |text: &[u8]| 1 + encoded_len_varint(text.len() as u64) + text.len();
        let mut name = None;
        for_each_reference(series, |reference| match (name.take(), symbols.get(reference)) {
            (_, None) => self.fault = self.fault.or(Some(Fault::UnknownSymbol(reference))),
            (None, symbol) => name = symbol,
            (Some(name), Some(value)) => {
                if self.begin_label(field_bytes(name) + field_bytes(value)) {
                    for (number, text) in [(1, name), (2, value)] {
                        self.begin_field(number, text.len());
                        self.key.extend_from_slice(text);
                    }
                }
            }
        })?;
        self.fault = self.fault.or(name.map(|_| Fault::NameWithoutValue));
        Ok(())
    }

    /// Returns whether the label is to be added.
    fn begin_label(&mut self, bytes: usize) -> bool {
        // The name is a label too.
        if self.count > TAGS_MAX || self.key.len() + bytes > LABEL_BYTES_MAX {
            self.fault.get_or_insert(Fault::TooLarge);
        }
        if self.fault.is_none() {
            self.count += 1;
            self.begin_field(version_1::LABEL, bytes);
        }
        self.fault.is_none()
    }

    fn begin_field(&mut self, number: u32, bytes: usize) {
        encode_key(number, WireType::LengthDelimited, &mut self.key);
        encode_varint(bytes as u64, &mut self.key);
    }

    pub fn decode(&self) -> impl Iterator<Item = Result<Label>> {
        let mut rest = &self.key[..];
        std::iter::from_fn(move || next_message(&mut rest).transpose())
            .map(|field| Label::decode(field?.1).map_err(invalid))
    }

    /// Finds or adds the series.
    pub fn series(&self, chunk: &mut Chunk, offset: usize) -> PointResult<SeriesId> {
        let at_series = |error| PointError::new(error, offset);
        if let Some(fault) = self.fault {
            return Err(at_series(fault.into()));
        }
        if let Some(series) = chunk.find_series(&self.key) {
            return Ok(series);
        }
        let (mut metrics, mut tags) = (Vec::new(), Vec::new());
        for label in self.decode() {
            match label.map_err(at_series)? {
                // An empty label is the same as an absent one.
                Label { value, .. } if value.is_empty() => {}
                Label { name, value } if name == NAME_LABEL => metrics.push(value),
                Label { name, value } => {
                    tags.push(Field { name: name.into(), value: Scalar::nchar(value.into()), offset })
                }
            }
        }
        let [metric] = &metrics[..] else {
            return Err(at_series(Error::with(
                Code::LineFormat,
                "a series needs exactly one __name__ label",
            )));
        };
        chunk.add_series(&self.key, metric, &mut tags, offset)
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::TooLarge => Self::with(
                Code::TagsTooLong,
                format!("more than {TAGS_MAX} labels or {LABEL_BYTES_MAX} bytes of them"),
            )
            .hint("drop labels with write_relabel_configs"),
            Fault::UnknownSymbol(index) => {
                invalid(format_args!("labels_refs refers to the missing symbol {index}"))
            }
            Fault::NameWithoutValue => invalid("labels_refs has an odd length"),
        }
    }
}
