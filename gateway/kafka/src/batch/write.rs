//! Writes uncompressed record batches.

use std::collections::VecDeque;
use std::ops::Range;

use model::varint;

use super::{CONTROL, CRC_START, HEADER_BYTES, LOG_APPEND_TIME, MAGIC, TRANSACTIONAL};
use crate::codec::Writer;

/// The size of what [`write_marker`] appends.
pub(crate) const MARKER_BYTES: usize = HEADER_BYTES + 17;
/// The length of a batch counts the bytes from here on.
const LENGTH_END: usize = 12;

/// A queue of messages in ascending order of offset, which may have gaps. They become batches only when they are sent,
/// so a response can end after any of them.
#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The keys and values.
    bytes: Vec<u8>,
    entries: VecDeque<Entry>,
    /// The batches that all entries would make.
    layout: Layout,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    offset: u64,
    time_ms: i64,
    /// The key is at `start..value`, and the value at `value..end`.
    start: usize,
    value: usize,
    end: usize,
}

/// Divides records into batches, and adds up their size.
#[derive(Clone, Copy, Debug, Default)]
struct Layout {
    size: usize,
    /// The first offset and the time of the last batch.
    base: Option<(u64, i64)>,
}

/// Where a record lies in its batch.
struct Place {
    /// 0 starts a batch.
    delta: usize,
    /// Of the record, after the field that holds this length.
    length: usize,
}

impl Layout {
    /// A batch has one time, and its offset deltas have 32 bits.
    #[inline]
    fn add(&mut self, entry: &Entry) -> Place {
        let base = self.base.filter(|(_, time_ms)| *time_ms == entry.time_ms);
        let delta = base.and_then(|(base, _)| i32::try_from(entry.offset.checked_sub(base)?).ok());
        let delta = delta.and_then(|delta| usize::try_from(delta).ok()).unwrap_or(0);
        if delta == 0 {
            self.base = Some((entry.offset, entry.time_ms));
            self.size += HEADER_BYTES;
        }
        let (key, value) = (entry.value - entry.start, entry.end - entry.value);
        // The attributes, the timestamp delta and the number of headers have one byte each.
        let length = 3 + varint_bytes(delta) + varint_bytes(key) + key + varint_bytes(value) + value;
        self.size += varint_bytes(length) + length;
        Place { delta, length }
    }
}

impl Records {
    /// Has room for this many records, whose keys and values have `bytes` in all.
    pub fn with_capacity(count: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), entries: VecDeque::with_capacity(count), ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The bytes that all records take as batches.
    pub const fn size(&self) -> usize {
        self.layout.size
    }

    /// The bytes that the first record takes as a batch of its own.
    pub fn first_size(&self) -> usize {
        let mut layout = Layout::default();
        if let Some(entry) = self.entries.front() {
            layout.add(entry);
        }
        layout.size
    }

    /// The memory that the queue holds.
    pub fn heap_bytes(&self) -> usize {
        self.bytes.capacity() + self.entries.capacity() * size_of::<Entry>()
    }

    /// Adds a record, unless it is not the first and [`Self::size`] would exceed `size_max`. An empty key is sent as null.
    #[inline]
    pub fn push(
        &mut self,
        (offset, time_ms): (u64, i64),
        key: &[u8],
        write_value: impl FnOnce(&mut Vec<u8>),
        size_max: usize,
    ) -> bool {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        write_value(&mut self.bytes);
        let entry = Entry { offset, time_ms, start, value: start + key.len(), end: self.bytes.len() };
        let mut layout = self.layout;
        layout.add(&entry);
        if layout.size > size_max && !self.is_empty() {
            self.bytes.truncate(start);
            return false;
        }
        self.layout = layout;
        self.entries.push_back(entry);
        true
    }

    /// Removes the records before `offset`.
    pub fn skip_to(&mut self, offset: u64) {
        let count = self.entries.partition_point(|entry| entry.offset < offset);
        if count > 0 {
            self.entries.drain(..count);
            self.layout = Layout::default();
            for entry in &self.entries {
                self.layout.add(entry);
            }
        }
    }

    /// Appends the first records as batches of at most `size_max` bytes in all. Returns the offset of the last one.
    pub fn write(&self, size_max: usize, out: &mut Writer) -> Option<u64> {
        let (mut layout, mut batch) = (Layout::default(), None::<Batch>);
        for entry in &self.entries {
            let place = layout.add(entry);
            if layout.size > size_max {
                break;
            }
            if let Some(full) = batch.take_if(|_| place.delta == 0) {
                full.finish(LOG_APPEND_TIME, out);
            }
            let batch = batch.get_or_insert_with(|| Batch::start(entry, out));
            batch.push(entry, &place, &self.bytes, &mut out.buffer);
        }
        let batch = batch?;
        batch.finish(LOG_APPEND_TIME, out);
        Some(batch.last_offset)
    }
}

/// Appends the commit marker of a transaction. Clients deliver nothing for it, but continue after its offset.
pub(crate) fn write_marker(offset: u64, time_ms: i64, out: &mut Writer) {
    write_control(offset, offset, time_ms, out);
}

/// Appends a marker just before `hidden`, in a batch that ends with `hidden`, as if compaction had removed its other
/// records. A client that fetches from `hidden.start` discards the marker, and continues after the batch.
pub(crate) fn write_backdated_marker(hidden: Range<u64>, time_ms: i64, out: &mut Writer) {
    let count = hidden.end.saturating_sub(hidden.start).min(i32::MAX.unsigned_abs().into());
    // Before the offset 0, this is -1.
    let offset = hidden.start.wrapping_sub(1);
    write_control(offset, offset.wrapping_add(count), time_ms, out);
}

fn write_control(offset: u64, last_offset: u64, time_ms: i64, out: &mut Writer) {
    // The key is version 0 and type 1, commit. The value is version 0 and the coordinator's epoch 0.
    let bytes = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    let entry = Entry { offset, time_ms, start: 0, value: 4, end: bytes.len() };
    let mut batch = Batch::start(&entry, out);
    batch.push(&entry, &Layout::default().add(&entry), &bytes, &mut out.buffer);
    batch.last_offset = last_offset;
    batch.finish(LOG_APPEND_TIME | TRANSACTIONAL | CONTROL, out);
}

/// A batch at the end of a response, whose header is still blank.
#[derive(Clone, Copy)]
struct Batch {
    start: usize,
    first_offset: u64,
    last_offset: u64,
    time_ms: i64,
    count: usize,
}

impl Batch {
    fn start(first: &Entry, out: &mut Writer) -> Self {
        let start = out.buffer.len();
        out.raw(&[0; HEADER_BYTES]);
        Self {
            start,
            first_offset: first.offset,
            last_offset: first.offset,
            time_ms: first.time_ms,
            count: 0,
        }
    }

    #[inline]
    fn push(&mut self, entry: &Entry, place: &Place, bytes: &[u8], out: &mut Vec<u8>) {
        let key = bytes.get(entry.start..entry.value).unwrap_or_default();
        let value = bytes.get(entry.value..entry.end).unwrap_or_default();
        write_varint(place.length, out);
        // The attributes and the timestamp delta.
        out.extend_from_slice(&[0, 0]);
        write_varint(place.delta, out);
        if key.is_empty() {
            // The length -1.
            out.push(1);
        } else {
            write_varint(key.len(), out);
            out.extend_from_slice(key);
        }
        write_varint(value.len(), out);
        out.extend_from_slice(value);
        // No headers.
        out.push(0);
        self.last_offset = entry.offset;
        self.count += 1;
    }

    fn finish(&self, attributes: i16, out: &mut Writer) {
        let end = out.buffer.len();
        let last_delta = i32::try_from(self.last_offset.wrapping_sub(self.first_offset)).unwrap_or(i32::MAX);
        // A marker names a producer, as those of Kafka do.
        let producer: i16 = if attributes & CONTROL == 0 { -1 } else { 0 };
        // The header is built behind the records and then moved, which saves a buffer for each batch.
        out.raw(&self.first_offset.to_be_bytes()).count(end - self.start - LENGTH_END);
        // No leader epoch, and room for the checksum.
        out.i32(-1).i8(MAGIC).i32(0);
        out.i16(attributes).i32(last_delta).i64(self.time_ms).i64(self.time_ms);
        // The producer's id and epoch, and no sequence.
        out.i64(producer.into()).i16(producer).i32(-1).count(self.count);
        out.buffer.copy_within(end.., self.start);
        out.buffer.truncate(end);
        if let Some((before, covered)) = out.buffer.split_at_mut_checked(self.start + CRC_START)
            && let Some(field) = before.last_chunk_mut::<4>()
        {
            *field = crc32c::crc32c(covered).to_be_bytes();
        }
    }
}

/// Appends a number that is not negative as a zigzag varint.
#[inline]
fn write_varint(value: usize, out: &mut Vec<u8>) {
    varint::put((value as u64) << 1, out);
}

#[inline]
const fn varint_bytes(value: usize) -> usize {
    varint::length((value as u64) << 1)
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::codec::Reader;

    /// A record as a client sees it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) struct Seen {
        pub offset: u64,
        pub time_ms: i64,
        pub key: Option<Vec<u8>>,
        pub value: Vec<u8>,
        pub is_marker: bool,
    }

    fn field<'a>(input: &mut Reader<'a>) -> Option<&'a [u8]> {
        usize::try_from(input.varint().unwrap()).ok().map(|length| input.take(length).unwrap())
    }

    /// Checks the lengths, checksums and last offsets of batches, and returns their records.
    pub(crate) fn parse(bytes: &[u8]) -> Vec<Seen> {
        let (mut input, mut seen) = (Reader::new(bytes), Vec::<Seen>::new());
        while !input.rest().is_empty() {
            let base = input.i64().unwrap();
            let mut batch = Reader::new(input.bytes().unwrap());
            assert_eq!((batch.i32().unwrap(), batch.i8().unwrap()), (-1, 2));
            assert_eq!(batch.i32().unwrap().cast_unsigned(), crc32c::crc32c(batch.rest()));
            let (attributes, last_delta) = (batch.i16().unwrap(), batch.i32().unwrap());
            let (_, time_ms) = (batch.i64().unwrap(), batch.i64().unwrap());
            batch.take(14).unwrap();
            for _ in 0..batch.i32().unwrap() {
                let mut record = Reader::new(field(&mut batch).unwrap());
                assert_eq!(record.take(2).unwrap(), [0, 0]);
                let offset = (base + record.varint().unwrap()).cast_unsigned();
                let key = field(&mut record).map(<[u8]>::to_vec);
                let value = field(&mut record).unwrap().to_vec();
                assert_eq!(record.rest(), [0]);
                seen.push(Seen { offset, time_ms, key, value, is_marker: attributes & CONTROL != 0 });
            }
            assert!(batch.rest().is_empty());
            assert_eq!(seen.last().unwrap().offset.cast_signed(), base + i64::from(last_delta));
        }
        seen
    }

    #[test]
    fn marker_is_a_commit_in_a_control_batch() {
        let mut out = Writer::default();
        write_marker(1 << 32, 7, &mut out);
        assert_eq!((out.buffer.len(), &out.buffer[21..23]), (MARKER_BYTES, &[0, 0x38][..]));
        let (key, value) = (Some(vec![0, 0, 0, 1]), vec![0; 6]);
        assert_eq!(parse(&out.buffer), [Seen { offset: 1 << 32, time_ms: 7, key, value, is_marker: true }]);
    }

    #[test]
    fn backdated_marker_lies_before_the_hidden_rows_and_its_batch_covers_them() {
        let far = 9 + (1 << 32);
        for (hidden, base, last_delta) in [(0..1, -1_i64, 1), (5..8, 4, 3), (9..far, 8, i32::MAX)] {
            let mut out = Writer::default();
            write_backdated_marker(hidden, 7, &mut out);
            assert_eq!(out.buffer.len(), MARKER_BYTES);
            assert_eq!(out.buffer[..8], base.to_be_bytes());
            assert_eq!(out.buffer[17..21], crc32c::crc32c(&out.buffer[21..]).to_be_bytes());
            assert_eq!(out.buffer[23..27], last_delta.to_be_bytes());
        }
    }

    #[test]
    fn only_the_first_record_may_exceed_the_size() {
        let mut records = Records::default();
        assert!(records.push((0, 0), b"", |out| out.extend([0; 100]), 1));
        let size = records.size();
        assert!(!records.push((1, 0), b"", |out| out.push(0), size + 7));
        assert!(records.push((1, 0), b"", |out| out.push(0), size + 8));
        assert_eq!((records.len(), records.first_size(), records.size()), (2, size, size + 8));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_limit_cuts_between_records_and_loses_none(
            steps in prop::collection::vec(
                (prop::sample::select(vec![1_u64, 1, 1, 64, (1 << 31) - 1, 1 << 32]), 0..2_i64, 0..3_usize, 0..200_usize),
                1..40,
            ),
            limit in 0..2_000_usize,
        ) {
            let (mut records, mut expected, mut offset) = (Records::default(), Vec::new(), 0);
            for (step, time_ms, key, value) in steps {
                offset += step;
                let (key, value) = (vec![b'k'; key * 40], vec![b'v'; value]);
                records.push((offset, time_ms), &key, |out| out.extend(&value), usize::MAX);
                let key = (!key.is_empty()).then_some(key);
                expected.push(Seen { offset, time_ms, key, value, is_marker: false });
            }
            let mut seen = Vec::new();
            while !records.is_empty() {
                let (mut out, size, limit) = (Writer::default(), records.size(), limit.max(records.first_size()));
                let last = records.write(limit, &mut out).unwrap();
                records.skip_to(last + 1);
                prop_assert!(out.buffer.len() <= limit);
                prop_assert_eq!(size <= limit, records.is_empty());
                prop_assert!(size > limit || out.buffer.len() == size);
                seen.extend(parse(&out.buffer));
            }
            prop_assert_eq!(seen, expected);
        }
    }
}
