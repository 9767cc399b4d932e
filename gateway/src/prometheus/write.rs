//! Decodes a `WriteRequest` one sample at a time. Decoded whole, it could take 24 times its size.

use bytes::Bytes;
use model::limits::TAGS_MAX;
use model::{Code, Error, Result};
use prost::Message as _;
use query::schemaless::{Chunk, Cursor, Decoder, Field, PointError, PointResult, Scalar, SeriesId};

use super::wire::{Label, NAME_LABEL, STALE_NAN, Sample, invalid, next_message};

// Field numbers in `WriteRequest`, and in `TimeSeries`.
const SERIES: u32 = 1;
const LABEL: u32 = 1;
const SAMPLE: u32 = 2;
const HISTOGRAM: u32 = 4;

/// A series is scanned for labels again in each chunk, so its length must be bounded.
const SERIES_BYTES_MAX: usize = 8 << 20;
const LABEL_BYTES_MAX: usize = 32 << 10;

pub(super) struct WriteDecoder(pub Bytes);

impl Decoder for WriteDecoder {
    fn protocol(&self) -> &'static str {
        "prometheus"
    }

    fn bytes(&self) -> usize {
        self.0.len()
    }

    fn read(&self, mut cursor: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>> {
        let mut rest = self.0.get(cursor.offset..).unwrap_or_default();
        let mut labels = Labels::default();
        while let Some((number, series)) = next_message(&mut rest)? {
            if number == SERIES {
                labels.read(series)?;
                if let Some(item) = add_samples(series, &labels, cursor, chunk)? {
                    return Ok(Some(Cursor { item, ..cursor }));
                }
            }
            cursor = Cursor { offset: self.0.len() - rest.len(), item: 0 };
        }
        Ok(None)
    }

    fn locate(&self, error: Error, offset: usize) -> Error {
        let describe = || {
            let (_, series) = next_message(&mut self.0.get(offset..)?).ok()??;
            let mut labels = Labels::default();
            labels.read(series).ok()?;
            let pairs = labels
                .decode()
                .map_while(Result::ok)
                .map(|Label { name, value }| format!("{name}={value:?}"));
            Some(format!("in series {{{}}}", pairs.collect::<Vec<_>>().join(",")))
        };
        error.located(describe().unwrap_or_else(|| format!("at byte {offset}")))
    }
}

/// Adds the samples from byte `item` of the series on. Returns where to go on if the chunk fills up.
fn add_samples(
    series: &[u8],
    labels: &Labels<'_>,
    Cursor { offset, item }: Cursor,
    chunk: &mut Chunk,
) -> Result<Option<usize>> {
    let mut rest = series.get(item..).unwrap_or_default();
    let mut samples = Samples { labels, offset, series: None, errors: [None, None] };
    loop {
        let item = series.len() - rest.len();
        match next_message(&mut rest)? {
            None => return Ok(None),
            Some((SAMPLE | HISTOGRAM, _)) if chunk.is_full() => return Ok(Some(item)),
            Some((SAMPLE, sample)) => {
                let known = samples.series;
                if !chunk.point(|chunk| samples.add(sample, chunk)) {
                    samples.series = known;
                }
            }
            Some((HISTOGRAM, _)) => {
                let error = Error::not_supported("native histograms").hint("turn off send_native_histograms");
                chunk.point(|_| Err(PointError::new(error, offset)));
            }
            Some(_) => {}
        }
    }
}

/// Adds the samples of one series, without decoding its labels for each.
struct Samples<'a> {
    labels: &'a Labels<'a>,
    offset: usize,
    series: Option<SeriesId>,
    /// Why samples outside KEEP, and within it, are rejected. They can differ in nothing else that is checked.
    errors: [Option<PointError>; 2],
}

impl Samples<'_> {
    fn add(&mut self, sample: &[u8], chunk: &mut Chunk) -> PointResult<()> {
        let offset = self.offset;
        let Sample { value, timestamp_ms } =
            Sample::decode(sample).map_err(|cause| PointError::new(invalid(cause), offset))?;
        let time_ns = i128::from(timestamp_ms) * 1_000_000;
        let known_error = &mut self.errors[usize::from(chunk.accepts_time(time_ns))];
        if let Some(error) = known_error {
            return Err(error.clone());
        }
        let value = if value.to_bits() == STALE_NAN { Scalar::NULL_DOUBLE } else { Scalar::double(value) };
        let series = self.series.map_or_else(|| self.labels.series(chunk, offset), Ok);
        self.series = series.as_ref().ok().copied();
        let added = series
            .and_then(|series| chunk.add_row(series, &[Field::single(value, offset)], Some(time_ns), offset));
        added.inspect_err(|error| *known_error = Some(error.clone()))
    }
}

/// The undecoded labels of one series.
#[derive(Default)]
struct Labels<'a> {
    messages: Vec<&'a [u8]>,
    /// The messages and their lengths, which identify the series.
    key: Vec<u8>,
    is_truncated: bool,
}

impl<'a> Labels<'a> {
    fn read(&mut self, mut series: &'a [u8]) -> Result<()> {
        if series.len() > SERIES_BYTES_MAX {
            return Err(Error::with(
                Code::RequestTooLarge,
                format!("one series exceeds {SERIES_BYTES_MAX} bytes"),
            ));
        }
        self.messages.clear();
        self.key.clear();
        self.is_truncated = false;
        while let Some((number, message)) = next_message(&mut series)? {
            let fits = self.messages.len() <= TAGS_MAX && self.key.len() + message.len() <= LABEL_BYTES_MAX;
            match (number, u16::try_from(message.len())) {
                (LABEL, Ok(length)) if fits => {
                    self.messages.push(message);
                    self.key.extend_from_slice(&length.to_le_bytes());
                    self.key.extend_from_slice(message);
                }
                (LABEL, _) => self.is_truncated = true,
                _ => {}
            }
        }
        Ok(())
    }

    fn decode(&self) -> impl Iterator<Item = Result<Label>> {
        self.messages.iter().map(|message| Label::decode(*message).map_err(invalid))
    }

    fn series(&self, chunk: &mut Chunk, offset: usize) -> PointResult<SeriesId> {
        let at_series = |error| PointError::new(error, offset);
        if self.is_truncated {
            let limits = format!("more than {TAGS_MAX} labels or {LABEL_BYTES_MAX} bytes of them");
            return Err(at_series(
                Error::with(Code::TagsTooLong, limits).hint("drop labels with write_relabel_configs"),
            ));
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
