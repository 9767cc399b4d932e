//! Compares [`ColumnReader`] with the `parquet` crate's reader, and feeds it corrupt pages.

use std::collections::HashMap;
use std::ops::{Deref, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::compute::{cast, nullif};
use arrow_array::cast::AsArray as _;
use arrow_array::types::Int32Type;
use arrow_array::*;
use arrow_schema::{DataType, Field, Schema, TimeUnit};
use arrow_select::concat::concat;
use bytes::Bytes;
use model::Code;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowWriter, PARQUET_FIELD_ID_META_KEY};
use parquet::basic::{Compression, Encoding};
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder, WriterVersion};
use rand::prelude::*;
use rand_chacha::ChaCha8Rng;
use wal::disk::StdDisk;

use super::column_reader::BLOCK_ROWS;
use super::testing::{file_meta, finish};
use super::*;
use crate::cache::PageCache;

const CACHINGS: [Caching; 3] = [Caching::Bypass, Caching::Fill, Caching::Read];
/// The field id of the exceptions of column 1, for integers that are divided.
const EXCEPTIONS_FIELD: i32 = 1 + (1 << 17);

/// A Parquet file with a table index. The columns have the field ids 1 and [`EXCEPTIONS_FIELD`].
fn write(columns: &[ArrayRef], is_nullable: bool, properties: WriterPropertiesBuilder) -> Vec<u8> {
    let fields = columns.iter().zip([1, EXCEPTIONS_FIELD]).map(|(column, id)| {
        let metadata = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
        Field::new(format!("c{id}"), column.data_type().clone(), is_nullable).with_metadata(metadata)
    });
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let batch = RecordBatch::try_new(Arc::clone(&schema), columns.to_vec()).unwrap();
    let options =
        ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
    let mut writer = ArrowWriter::try_new_with_options(Vec::new(), schema, options).unwrap();
    writer.write(&batch).unwrap();
    finish(writer, batch.num_rows() as u64)
}

/// An open file and its directory, which must outlive it because descriptors may be closed and reopened.
struct TestFile {
    file: Arc<OpenFile>,
    _dir: tempfile::TempDir,
}

impl Deref for TestFile {
    type Target = Arc<OpenFile>;

    fn deref(&self) -> &Self::Target {
        &self.file
    }
}

/// Opens `bytes` as a data file whose checksums match, with a cache of its own.
fn open(bytes: &[u8], rows: usize) -> TestFile {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("f"), bytes).unwrap();
    let meta = file_meta("f", bytes, rows as u64);
    let file = DataFile::new(Arc::new(StdDisk), dir.path(), meta, &Arc::new(PageCache::new(1 << 30)), None);
    TestFile { file: file.open().unwrap(), _dir: dir }
}

/// Every stored type with every encoding that it can have. `None` is a dictionary.
fn cases() -> Vec<(DataType, Option<Encoding>)> {
    use DataType::*;
    let integers =
        [Int8, Int16, Int32, Int64, UInt8, UInt16, UInt32, UInt64, Decimal128(9, 2), Decimal128(18, 3)];
    let integers = integers.into_iter().chain([Timestamp(TimeUnit::Nanosecond, None)]);
    let integers = integers.map(|of| (of, vec![Encoding::DELTA_BINARY_PACKED, Encoding::BYTE_STREAM_SPLIT]));
    let split = [Float32, Float64, Decimal128(20, 1), Decimal128(38, 9)];
    let split = split.map(|of| (of, vec![Encoding::BYTE_STREAM_SPLIT]));
    let texts =
        [Utf8, Binary].map(|of| (of, vec![Encoding::DELTA_LENGTH_BYTE_ARRAY, Encoding::DELTA_BYTE_ARRAY]));
    let all = integers.chain(split).chain(texts).chain([(Boolean, vec![Encoding::RLE])]);
    all.flat_map(|(of, own)| {
        own.into_iter()
            .map(Some)
            .chain([Some(Encoding::PLAIN), None])
            .map(move |encoding| (of.clone(), encoding))
    })
    .collect()
}

/// Runs of constant, ascending and random numbers of every bit width.
fn integers(rng: &mut ChaCha8Rng, rows: usize) -> Vec<i64> {
    let (mut values, mut last) = (Vec::new(), 0_i64);
    let width_max = *[3, 12, 64, 64].choose(rng).unwrap();
    while values.len() < rows {
        let (width, kind) = (rng.random_range(1..=width_max), rng.random_range(0..4));
        for _ in 0..rng.random_range(1..600) {
            let random = rng.random::<i64>() >> (64 - width);
            last = match kind {
                0 => last,
                1 if width_max > 3 => last.wrapping_add(random),
                _ => random,
            };
            values.push(last);
        }
    }
    values.truncate(rows);
    values
}

#[expect(clippy::cast_possible_truncation, reason = "any bits will do")]
fn column(rng: &mut ChaCha8Rng, data_type: &DataType, rows: usize) -> ArrayRef {
    let values = integers(rng, rows).into_iter();
    let text = |value: i64| format!("é{value}").repeat(value.unsigned_abs() as usize % 4);
    match data_type {
        DataType::Boolean => Arc::new(values.map(|value| Some(value & 1 == 1)).collect::<BooleanArray>()),
        DataType::Utf8 => Arc::new(StringArray::from_iter_values(values.map(text))),
        DataType::Binary => Arc::new(BinaryArray::from_iter_values(values.map(text))),
        DataType::Decimal128(precision, _) => {
            let limit = 10_i128.pow(u32::from(*precision));
            let values = values.map(|value| i128::from(value) * i128::from(value | 1).abs() % limit);
            Arc::new(Decimal128Array::from_iter_values(values).with_data_type(data_type.clone()))
        }
        _ => {
            let width = data_type.primitive_width().unwrap();
            let bytes: Vec<u8> =
                values.flat_map(|value| value.to_le_bytes().into_iter().take(width)).collect();
            let data = arrow::array::ArrayData::builder(data_type.clone()).len(rows);
            make_array(data.add_buffer(arrow_buffer::Buffer::from_slice_ref(bytes)).build().unwrap())
        }
    }
}

/// A mask that is never set, always set, or set in stretches of different density.
fn mask(rng: &mut ChaCha8Rng, rows: usize) -> BooleanArray {
    let densities = *[&[0.0][..], &[1.0], &[0.01], &[0.05], &[0.0, 1.0], &[0.0, 0.01, 0.5, 0.99, 1.0]]
        .choose(rng)
        .unwrap();
    let mut mask = Vec::new();
    while mask.len() < rows {
        let (density, len_max) = (*densities.choose(rng).unwrap(), *[20, 6_000].choose(rng).unwrap());
        let len = rng.random_range(1..len_max);
        mask.extend((0..len).map(|_| rng.random_bool(density)));
    }
    mask.truncate(rows);
    mask.into()
}

fn properties(rng: &mut ChaCha8Rng, encoding: Option<Encoding>) -> WriterPropertiesBuilder {
    let page_rows = *[37, 1_000, 4_096, 4_096, 11_000].choose(rng).unwrap();
    let builder = WriterProperties::builder()
        .set_writer_version(*[WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0].choose(rng).unwrap())
        .set_compression(
            *[Compression::UNCOMPRESSED, Compression::ZSTD(Default::default())].choose(rng).unwrap(),
        )
        .set_write_page_header_statistics(rng.random())
        .set_max_row_group_row_count(Some(*[9_001, 1 << 20].choose(rng).unwrap()))
        .set_write_batch_size(page_rows.min(1_024))
        .set_data_page_row_count_limit(page_rows);
    match encoding {
        Some(encoding) => builder.set_dictionary_enabled(false).set_encoding(encoding),
        // A small dictionary is abandoned within the chunk.
        None => builder
            .set_encoding(Encoding::PLAIN)
            .set_dictionary_page_size_limit(*[4_000, 1 << 20].choose(rng).unwrap()),
    }
}

/// A file with one random column.
fn random_file(rng: &mut ChaCha8Rng, (of, encoding): &(DataType, Option<Encoding>), rows: usize) -> Vec<u8> {
    let (mut values, is_nullable) = (column(rng, of, rows), rng.random_bool(0.8));
    if is_nullable {
        values = nullif(&values, &mask(rng, rows)).unwrap();
    }
    write(&[values], is_nullable, properties(rng, *encoding))
}

/// Sorted, disjoint ranges within `rows`, some of them empty or adjacent.
fn scattered(rng: &mut ChaCha8Rng, rows: usize) -> Vec<Range<u64>> {
    let (rows, mut next, mut ranges) = (rows as u64, 0, Vec::new());
    while next < rows {
        let [len, gap] = [(); 2].map(|()| *[0, 1, 7, 40, 300, 1_500].choose(rng).unwrap());
        ranges.push(next..rows.min(next + len + u64::from(next == 0)));
        next += len + gap + u64::from(next == 0);
    }
    ranges
}

/// Gathers rows of each row group, without the cache and then with one block in it.
fn assert_gathers(rng: &mut ChaCha8Rng, file: &Arc<OpenFile>, expected: &ArrayRef, case: &str) {
    let rows = expected.len() as u64;
    for caching in [Caching::Bypass, Caching::Read] {
        let mut reader = ColumnReader::new(file, 0, caching).unwrap();
        for (_, group) in [0, rows - 1].map(|row| file.row_group(row).unwrap()) {
            let ranges = scattered(rng, chunk::len(&group)).into_iter();
            let ranges: Vec<_> =
                ranges.map(|rows| group.start + rows.start..group.start + rows.end).collect();
            let positions = UInt64Array::from_iter_values(ranges.iter().cloned().flatten());
            let expected = arrow_select::take::take(expected, &positions, None).unwrap();
            let found = materialize(&reader.gather(&ranges).expect(case)).unwrap();
            assert!(found.to_data() == expected.to_data(), "{case} {caching:?} {ranges:?}");
        }
        let row = rng.random_range(0..rows);
        ColumnReader::new(file, 0, Caching::Fill).unwrap().read(row..row + 1).unwrap();
    }
}

/// Reads the first leaf whole and in random ranges, with each kind of caching.
fn assert_reads(rng: &mut ChaCha8Rng, file: &Arc<OpenFile>, expected: &ArrayRef, case: &str) {
    assert_gathers(rng, file, expected, case);
    let rows = expected.len();
    for caching in CACHINGS {
        let mut reader = ColumnReader::new(file, 0, caching).unwrap();
        for round in 0..6 {
            let mut range = || {
                let (start, len_max) = (rng.random_range(0..rows), *[3, 300, 9_000].choose(rng).unwrap());
                start..rows.min(start + rng.random_range(0..len_max))
            };
            let ranges: Vec<Range<usize>> = match round {
                3 => std::iter::once(0..rows).collect(),
                4 => (0..20).map(|_| range()).collect(),
                _ => vec![range()],
            };
            let slices: Vec<_> = ranges.iter().map(|rows| expected.slice(rows.start, rows.len())).collect();
            let expected = concat(&slices.iter().map(AsRef::as_ref).collect::<Vec<_>>()).unwrap();
            let ranges: Vec<_> = ranges.iter().map(|rows| rows.start as u64..rows.end as u64).collect();
            let found = materialize(&reader.read_ranges(&ranges).expect(case)).unwrap();
            found.to_data().validate_full().unwrap();
            assert!(found.to_data() == expected.to_data(), "{case} {caching:?} {ranges:?}");
        }
        for end in [rows, rows.min(500)] {
            let starts = (0..end as u64).step_by(97);
            let short: Vec<_> = starts.map(|start| start..(start + 5).min(end as u64)).collect();
            let positions = arrow_array::UInt64Array::from_iter_values(short.iter().cloned().flatten());
            let expected = arrow_select::take::take(expected, &positions, None).unwrap();
            let found = materialize(&reader.gather(&short).expect(case)).unwrap();
            assert!(found.to_data() == expected.to_data(), "{case} {caching:?} gathered up to {end}");
        }
    }
}

#[test]
fn every_type_and_encoding_reads_like_the_parquet_crate() {
    for (seed, case) in (0..).zip(cases().iter().cycle().take(4 * cases().len())) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let rows_max = *[70, 20_000, 20_000].choose(rng).unwrap();
        let rows = rng.random_range(1..rows_max);
        let bytes = random_file(rng, case, rows);
        let file = open(&bytes, rows);
        let batch = ParquetRecordBatchReader::try_new(Bytes::from(bytes), rows).unwrap().next().unwrap();
        assert_reads(rng, &file, batch.unwrap().column(0), &format!("seed={seed} {case:?}"));
    }
}

#[test]
fn sparse_blocks_of_every_type_read_like_their_values() {
    let rows = 2 * usize::try_from(BLOCK_ROWS).unwrap() + 700;
    for (seed, (of, encoding)) in (0..).zip(cases().iter().cycle().take(2 * cases().len())) {
        let (rng, case) = (&mut ChaCha8Rng::seed_from_u64(seed), format!("seed={seed} {of} {encoding:?}"));
        let (outliers, nulls) =
            *[(0.0, 0.0), (0.01, 0.0), (0.02, 0.5), (1.0, 0.99), (0.0, 1.0)].choose(rng).unwrap();
        let mut index = |_: usize| {
            let index: u32 = if rng.random_bool(outliers) { rng.random_range(0..900) } else { 0 };
            (!rng.random_bool(nulls)).then_some(index)
        };
        let indices: UInt32Array = (0..rows).map(&mut index).collect();
        let values = arrow_select::take::take(&column(rng, of, 900), &indices, None).unwrap();
        let properties = properties(rng, *encoding)
            .set_max_row_group_row_count(Some(1 << 20))
            .set_dictionary_page_size_limit(1 << 20)
            .set_write_batch_size(1_024)
            .set_data_page_row_count_limit(4_096);
        let file = open(&write(std::slice::from_ref(&values), true, properties), rows);
        if of.is_primitive() {
            let mut reader = ColumnReader::new(&file, 0, Caching::Read).unwrap();
            assert!(reader.read_sparse(&(0..BLOCK_ROWS)).unwrap().is_some(), "{case}");
            assert!((1..BLOCK_ROWS).contains(&(file.cache.bytes() as u64)), "{case}");
        }
        assert_reads(rng, &file, &values, &case);
        assert_gathers(rng, &file, &values, &case);
    }
}

#[test]
fn a_sparse_block_of_wide_texts_is_cached_only_if_it_is_admitted() {
    let texts: StringArray =
        (0..BLOCK_ROWS).map(|row| row.is_multiple_of(32).then(|| format!("{row:0200}"))).collect();
    let properties = WriterProperties::builder().set_dictionary_enabled(false);
    let file = open(&write(&[Arc::new(texts)], true, properties), usize::try_from(BLOCK_ROWS).unwrap());
    for caching in [Caching::Read, Caching::Fill] {
        let mut reader = ColumnReader::new(&file, 0, caching).unwrap();
        assert!(reader.read_sparse(&(0..BLOCK_ROWS)).unwrap().is_some());
        assert_eq!(file.cache.bytes() > 0, caching == Caching::Fill);
    }
}

#[test]
fn evenly_spaced_values_are_skipped_in_delta_pages() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    // The large steps overflow.
    for step in [1_000, -7, i64::MAX / 3, i64::from(i32::MAX / 3)] {
        let number = |row: i64| (row % 2_500).wrapping_mul(step).wrapping_add(row / 900);
        let low = |row: i64| i32::try_from((number(row) << 32) >> 32).unwrap();
        let columns: [ArrayRef; 2] = [
            Arc::new(Int64Array::from_iter_values((0..20_000).map(number))),
            Arc::new(Int32Array::from_iter_values((0..20_000).map(low))),
        ];
        for values in columns {
            let properties = properties(rng, Some(Encoding::DELTA_BINARY_PACKED));
            let properties = properties.set_data_page_row_count_limit(4_096);
            let file = open(&write(std::slice::from_ref(&values), false, properties), values.len());
            assert_gathers(rng, &file, &values, &format!("step={step} {}", values.data_type()));
        }
    }
}

#[test]
fn scaled_columns_combine_integers_and_exceptions() {
    for seed in 0..40 {
        let (rng, rows) = (&mut ChaCha8Rng::seed_from_u64(seed), 12_000);
        let float = if rng.random() { DataType::Float64 } else { DataType::Float32 };
        let precision = if rng.random() { 9 } else { 15 };
        let integers = column(rng, &DataType::Decimal128(precision, 2), rows);
        let decimals = integers.as_primitive::<types::Decimal128Type>().values().iter();
        let decimals: Float64Array = decimals.map(|integer| *integer as f64 / 100.0).collect();
        let (decimals, others) = (cast(&decimals, &float).unwrap(), column(rng, &float, rows));
        let (is_exception, is_null) = (mask(rng, rows), mask(rng, rows));
        let expected = arrow_select::zip::zip(&is_exception, &others, &decimals).unwrap();
        let leaves =
            [nullif(&integers, &is_exception), nullif(&others, &arrow::compute::not(&is_exception).unwrap())];
        let leaves = leaves.map(|leaf| nullif(&leaf.unwrap(), &is_null).unwrap());
        let encoding = *[None, Some(Encoding::BYTE_STREAM_SPLIT)].choose(rng).unwrap();
        let file = open(&write(&leaves, true, properties(rng, encoding)), rows);
        assert_eq!((file.data_type(0), file.column_ids.len()), (Some(&float), 1));
        assert_reads(rng, &file, &nullif(&expected, &is_null).unwrap(), &format!("seed={seed}"));
    }
}

#[test]
fn pages_of_exceptions_are_not_read_if_they_are_all_null() {
    let integers = Decimal128Array::from_iter((0..200).map(|row| (row % 100 > 0).then_some(row)));
    let integers = Arc::new(integers.with_precision_and_scale(9, 0).unwrap());
    let exceptions: Float64Array = (0..200).map(|row| (row == 100).then_some(0.5)).collect();
    let pages = WriterProperties::builder().set_write_batch_size(100).set_data_page_row_count_limit(100);
    let mut bytes = write(&[integers, Arc::new(exceptions)], true, pages);
    let index = open(&bytes, 200).metadata.metadata().offset_index().unwrap()[0][1].clone();
    bytes[usize::try_from(index.page_locations()[0].offset).unwrap()] = 0xff;
    let file = open(&bytes, 200);
    let read = |leaf| ColumnReader::new(&file, leaf, Caching::Bypass).unwrap().read(0..200);
    assert_eq!(read(1).unwrap_err().code(), Code::Damaged);
    assert_eq!(read(0).unwrap().null_count(), 1);
}

#[test]
fn corrupt_pages_are_reported_as_damage() {
    let mut failures = 0;
    for (seed, case) in (0..).zip(cases()) {
        let (rng, rows) = (&mut ChaCha8Rng::seed_from_u64(seed), 300);
        let intact = random_file(rng, &case, rows);
        let (start, len) = open(&intact, rows).metadata.metadata().row_group(0).column(0).byte_range();
        for _ in 0..60 {
            let mut bytes = intact.clone();
            // Headers and levels come first.
            let len = if rng.random() { len } else { len.min(50) };
            let at = usize::try_from(start + rng.random_range(0..len)).unwrap();
            let end = usize::try_from(start + len).unwrap().min(at + *[1, 1, 9].choose(rng).unwrap());
            let byte = rng.random();
            bytes[at..end].fill(*[0, 0x7f, 0xff, byte].choose(rng).unwrap());
            let file = open(&bytes, rows);
            let gathered = ColumnReader::new(&file, 0, Caching::Bypass).unwrap().gather(&[3..9, 250..299]);
            match gathered.and_then(|array| materialize(&array)) {
                Ok(array) => assert_eq!(array.len(), 55, "{seed}"),
                Err(error) => assert_eq!(error.code(), Code::Damaged, "seed={seed} {error}"),
            }
            let mut reader = ColumnReader::new(&file, 0, Caching::Fill).unwrap();
            match reader.read(0..rows as u64).and_then(|array| materialize(&array)) {
                Ok(array) => {
                    assert!(array.len() == rows && array.to_data().validate_full().is_ok(), "{seed}")
                }
                Err(error) => {
                    assert_eq!(error.code(), Code::Damaged, "seed={seed} {error}");
                    failures += 1;
                }
            }
        }
    }
    assert!(failures > 1_000, "{failures}");
}

#[test]
fn blocks_are_cached_once_and_share_their_dictionary() {
    let rows = 3 * BLOCK_ROWS;
    let texts = StringArray::from_iter_values((0..rows).map(|row| format!("state {}", row % 5)));
    let properties = WriterProperties::builder().set_data_page_row_count_limit(4_096);
    let file = open(&write(&[Arc::new(texts)], true, properties), usize::try_from(rows).unwrap());
    let read = |caching, rows: Range<u64>| {
        let array = ColumnReader::new(&file, 0, caching).unwrap().read(rows).unwrap();
        array.as_dictionary::<Int32Type>().clone()
    };
    let uncached = |rows: Range<u64>| uncached_bytes(&file, 0, std::slice::from_ref(&rows));
    read(Caching::Read, 0..rows);
    assert_eq!(file.cache.bytes(), 0);

    let first = read(Caching::Fill, 5..6);
    assert_eq!((uncached(0..BLOCK_ROWS), uncached(0..rows)), (0, 2 * 4 * BLOCK_ROWS));
    assert_eq!(read(Caching::Read, 5..100).keys().values().as_ptr(), first.keys().values().as_ptr());
    assert_ne!(read(Caching::Bypass, 5..6).keys().values().as_ptr(), first.keys().values().as_ptr());

    assert!(Arc::ptr_eq(read(Caching::Fill, 0..rows).values(), first.values()));
    assert!((4 * rows..5 * rows).contains(&(file.cache.bytes() as u64)), "{}", file.cache.bytes());
}

/// A fixed decision that counts how often it is asked for.
#[derive(Debug)]
struct Decision(Caching, AtomicUsize);

impl Admission for Decision {
    fn caching(&self, _: &OpenFile, _: usize) -> Caching {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0
    }
}

#[test]
fn admission_is_decided_once_at_the_first_miss() {
    let (rows, text) = (3 * BLOCK_ROWS, |row: u64| format!("state {}", row % 5));
    let texts = StringArray::from_iter_values((0..rows).map(text));
    let properties = WriterProperties::builder().set_data_page_row_count_limit(4_096);
    let file = open(&write(&[Arc::new(texts)], true, properties), usize::try_from(rows).unwrap());
    let gather = |caching, blocks: u64| {
        let decision = Arc::new(Decision(caching, AtomicUsize::new(0)));
        let mut reader = ColumnReader::with_admission(&file, 0, Arc::clone(&decision) as _).unwrap();
        let ranges: Vec<_> = (0..blocks).map(|block| block * BLOCK_ROWS..block * BLOCK_ROWS + 3).collect();
        let found = materialize(&reader.gather(&ranges).unwrap()).unwrap();
        let expected = StringArray::from(Vec::from_iter(ranges.into_iter().flatten().map(text)));
        assert_eq!(found.as_string::<i32>(), &expected);
        (decision.1.load(Ordering::Relaxed), !reader.is_uncached())
    };
    assert_eq!(gather(Caching::Fill, 1), (1, true));
    let bytes = file.cache.bytes();
    assert_eq!(gather(Caching::Read, 1), (0, true));
    assert_eq!(gather(Caching::Read, 3), (1, false), "refused after a hit");
    assert_eq!(file.cache.bytes(), bytes);
    assert_eq!(gather(Caching::Fill, 3), (1, true));
    assert_eq!(gather(Caching::Read, 3), (0, true));
}

#[test]
fn short_values_with_shared_prefixes_are_expanded() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    for longest in [1, 47, 48, 49] {
        let mut text = String::new();
        let mut next = |row: usize| {
            text.truncate(rng.random_range(0..=text.len()));
            let length = if row.is_multiple_of(9) { longest } else { rng.random_range(text.len()..=longest) };
            text.extend((text.len()..length).map(|_| rng.random_range('a'..='z')));
            (!row.is_multiple_of(13)).then(|| text.clone())
        };
        let texts: ArrayRef = Arc::new((0..500).map(&mut next).collect::<StringArray>());
        let properties = WriterProperties::builder().set_dictionary_enabled(false);
        let bytes = write(&[Arc::clone(&texts)], true, properties.set_encoding(Encoding::DELTA_BYTE_ARRAY));
        assert_reads(rng, &open(&bytes, 500), &texts, &format!("longest={longest}"));
    }
}

#[test]
fn wide_values_with_shared_prefixes_are_decoded_in_bounded_blocks() {
    let texts = (0..1_000).map(|row| format!("{}{row}", "w".repeat(10_000)));
    let texts: ArrayRef = Arc::new(StringArray::from_iter_values(texts));
    let properties = WriterProperties::builder().set_dictionary_enabled(false);
    let properties = properties.set_encoding(Encoding::DELTA_BYTE_ARRAY).set_data_page_size_limit(1 << 30);
    let file = open(&write(&[Arc::clone(&texts)], true, properties), 1_000);
    for caching in CACHINGS {
        let mut reader = ColumnReader::new(&file, 0, caching).unwrap();
        for row in [900, 0, 500] {
            assert_eq!(reader.block_end(row), (row + 1).next_multiple_of(64));
            let found = reader.read(row..row + 2).unwrap();
            assert!(found.get_array_memory_size() < 1 << 20, "{caching:?}");
            assert!(
                found.to_data() == texts.slice(usize::try_from(row).unwrap(), 2).to_data(),
                "{caching:?}"
            );
        }
    }
}
