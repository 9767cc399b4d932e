//! Decodes a request one sample at a time. Decoded whole, it could take 24 times its size.

use bytes::Bytes;
use ingest::points::{Chunk, Cursor, Decoder, Field, PointError, PointResult, Scalar, SeriesId};
use model::{Error, Result, truncate};
use prost::Message as _;

use super::labels::Labels;
use super::symbols::Symbols;
use crate::prometheus::wire::{
    Label, SAMPLE, STALE_NAN, Sample, invalid, next_message, version_1, version_2,
};

pub(super) struct WriteDecoder {
    pub body: Bytes,
    /// Only version 2.0 has them.
    pub symbols: Option<Symbols>,
}

impl Decoder for WriteDecoder {
    fn protocol(&self) -> &'static str {
        "prometheus"
    }

    fn bytes(&self) -> usize {
        self.body.len()
    }

    fn read(&self, mut cursor: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>> {
        let mut rest = self.body.get(cursor.offset..).unwrap_or_default();
        let mut labels = Labels::default();
        while let Some((number, series)) = next_message(&mut rest)? {
            match (number, &self.symbols) {
                (version_1::SERIES, None) | (version_2::SERIES, Some(_)) => {
                    labels.read(series, self.symbols.as_ref())?;
                    if let Some(item) = self.add_samples(series, &labels, cursor, chunk)? {
                        return Ok(Some(Cursor { item, ..cursor }));
                    }
                }
                (version_2::SERIES, None) => {
                    return Err(invalid("the message is of version 2.0, but Content-Type does not say so"));
                }
                _ => {}
            }
            cursor = Cursor { offset: self.body.len() - rest.len(), item: 0 };
        }
        Ok(None)
    }

    fn locate(&self, error: Error, offset: usize) -> Error {
        error.located(format!("in series {}", self.excerpt(offset)))
    }

    fn excerpt(&self, offset: usize) -> String {
        let mut labels = Labels::default();
        let series = next_message(&mut self.body.get(offset..).unwrap_or_default());
        if let Ok(Some((_, series))) = series {
            // The labels before a malformed one still help to find the series.
            labels.read(series, self.symbols.as_ref()).ok();
        }
        let pairs = labels.decode().flatten().map(|Label { name, value }| format!("{name}={value:?}"));
        truncate::message(format!("{{{}}}", pairs.collect::<Vec<_>>().join(",")))
    }
}

impl WriteDecoder {
    /// Adds the samples from byte `item` of the series on. Returns where to go on if the chunk fills up.
    fn add_samples(
        &self,
        series: &[u8],
        labels: &Labels,
        Cursor { offset, item }: Cursor,
        chunk: &mut Chunk,
    ) -> Result<Option<usize>> {
        let histogram = if self.symbols.is_some() { version_2::HISTOGRAM } else { version_1::HISTOGRAM };
        let mut rest = series.get(item..).unwrap_or_default();
        let mut samples = Samples { labels, offset, series: None, label_error: None, time_error: None };
        loop {
            let item = series.len() - rest.len();
            match next_message(&mut rest)? {
                None => return Ok(None),
                Some((number, _)) if number != SAMPLE && number != histogram => {}
                Some(_) if chunk.is_full() => return Ok(Some(item)),
                Some((SAMPLE, sample)) => {
                    let known = samples.series;
                    if !chunk.point(|chunk| samples.add(sample, chunk)) {
                        samples.series = known;
                    }
                }
                Some(_) => {
                    let error = Error::not_supported("native histograms")
                        .hint("scrape them as classic histograms, or drop them with write_relabel_configs");
                    chunk.point(|_| Err(PointError::new(error, offset)));
                }
            }
        }
    }
}

/// Adds the samples of one series, without decoding its labels for each.
struct Samples<'a> {
    labels: &'a Labels,
    offset: usize,
    series: Option<SeriesId>,
    label_error: Option<PointError>,
    /// Why the first sample outside KEEP was rejected.
    time_error: Option<PointError>,
}

impl Samples<'_> {
    fn add(&mut self, sample: &[u8], chunk: &mut Chunk) -> PointResult<()> {
        let offset = self.offset;
        let Sample { bits, timestamp_ms } =
            Sample::decode(sample).map_err(|cause| PointError::new(invalid(cause), offset))?;
        let time_ns = i128::from(timestamp_ms) * 1_000_000;
        let is_in_time = chunk.accepts_time(time_ns);
        if let Some(error) = self.label_error.as_ref().or(self.time_error.as_ref().filter(|_| !is_in_time)) {
            return Err(error.clone());
        }
        let series = self.series.map_or_else(|| self.labels.series(chunk, offset), Ok);
        let series = series.inspect_err(|error| self.label_error = Some(error.clone()))?;
        self.series = Some(series);
        let value =
            if bits == STALE_NAN { Scalar::NULL_DOUBLE } else { Scalar::double(f64::from_bits(bits)) };
        let added = chunk.add_row(series, &mut [Field::single(value, offset)], Some(time_ns), offset);
        if !is_in_time {
            self.time_error = added.clone().err();
        }
        added
    }
}
