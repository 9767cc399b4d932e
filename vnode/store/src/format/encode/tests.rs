//! Writes columns with our encoders and reads them with the `parquet` crate.
#![allow(clippy::cast_possible_truncation, reason = "made-up values")]

use std::collections::HashMap;
use std::sync::Arc;

use arrow::compute::{cast, concat_batches, max_string, min_string, nullif};
use arrow_array::cast::AsArray;
use arrow_array::types::{Decimal128Type, Float32Type, Float64Type};
use arrow_array::*;
use arrow_schema::{DataType, Field, Schema, TimeUnit};
use bytes::Bytes;
use model::ColumnId;
use parquet::arrow::arrow_reader::{ArrowReaderOptions, ParquetRecordBatchReaderBuilder};
use parquet::arrow::{ArrowWriter, PARQUET_FIELD_ID_META_KEY};
use parquet::basic::{Compression, Encoding};
use parquet::file::metadata::{ColumnChunkMetaData, PageIndexPolicy, ParquetMetaData};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::writer::SerializedFileWriter;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Layout, RowGroupEncoder};
use crate::format::scaled::{Rule, Scale, ScaledColumn};
use crate::format::scaling::{Sample, Scaling};

const ROWS: usize = 50_000;

/// A file of one column.
struct Written {
    metadata: Arc<ParquetMetaData>,
    leaves: Vec<ArrayRef>,
}

impl Written {
    fn read(bytes: Vec<u8>) -> Self {
        let options = ArrowReaderOptions::new().with_page_index_policy(PageIndexPolicy::Required);
        let reader =
            ParquetRecordBatchReaderBuilder::try_new_with_options(Bytes::from(bytes), options).unwrap();
        let (metadata, schema) = (Arc::clone(reader.metadata()), Arc::clone(reader.schema()));
        let batches: Vec<RecordBatch> = reader.build().unwrap().map(Result::unwrap).collect();
        Self { metadata, leaves: concat_batches(&schema, &batches).unwrap().columns().to_vec() }
    }

    fn chunk(&self, leaf: usize) -> &ColumnChunkMetaData {
        self.metadata.row_group(0).column(leaf)
    }

    fn has(&self, encoding: Encoding) -> bool {
        self.chunk(0).encodings().any(|used| used == encoding)
    }

    fn bits_per_row(&self) -> f64 {
        8.0 * self.metadata.row_group(0).compressed_size() as f64 / self.leaves[0].len() as f64
    }
}

/// Writes in batches that do not end where pages do.
fn write(array: &ArrayRef, scaling: Option<Scaling>) -> Written {
    let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), "2".to_owned())]);
    let schema = Schema::new(vec![Field::new("v", array.data_type().clone(), true).with_metadata(id)]);
    let scalings = scaling.map(|scaling| (ColumnId(2), scaling)).into_iter().collect();
    let layout = Layout::new(Arc::new(schema), &scalings).unwrap();
    let mut group = RowGroupEncoder::new(&layout, std::slice::from_ref(array), 1).unwrap();
    for start in (0..array.len()).step_by(10_001) {
        let (batch, mut done) = ([array.slice(start, 10_001.min(array.len() - start))], 0);
        while done < batch[0].len() {
            done += group.write(&batch, done).unwrap();
        }
    }
    let mut file = SerializedFileWriter::new(Vec::new(), layout.root(), Arc::default()).unwrap();
    group.close(&mut file).unwrap();
    Written::read(file.into_inner().unwrap())
}

/// Checks the values, and that the statistics are those that the `parquet` crate computes.
fn round_trip(array: &ArrayRef) -> Written {
    let written = write(array, None);
    assert_eq!(&written.leaves[0], array);
    if array.data_type().is_primitive() {
        let batch = RecordBatch::try_from_iter_with_nullable([("v", Arc::clone(array), true)]).unwrap();
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
        writer.write(&batch).unwrap();
        let expected = writer.close().unwrap();
        let [ours, theirs] = [written.chunk(0), expected.row_group(0).column(0)].map(|chunk| {
            let statistics = chunk.statistics().unwrap();
            (statistics.min_bytes_opt(), statistics.max_bytes_opt(), statistics.null_count_opt())
        });
        assert_eq!(ours, theirs, "{}", array.data_type());
    }
    written
}

fn numbers(rows: usize, mut value: impl FnMut(&mut ChaCha8Rng, i64) -> i64) -> ArrayRef {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    Arc::new(Int64Array::from_iter_values((0..).take(rows).map(|row| value(&mut rng, row))))
}

fn doubles(mut value: impl FnMut(&mut ChaCha8Rng, i32) -> f64) -> ArrayRef {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    Arc::new(Float64Array::from_iter_values((0..).take(ROWS).map(|row| value(&mut rng, row))))
}

fn with_nulls(array: &ArrayRef, share: f64) -> ArrayRef {
    let mut rng = ChaCha8Rng::seed_from_u64(8);
    let mask: Vec<bool> = (0..array.len()).map(|_| rng.random_bool(share)).collect();
    nullif(array, &mask.into()).unwrap()
}

/// Roughly normal, with a standard deviation of 500.
fn noise(rng: &mut ChaCha8Rng) -> i32 {
    (0..3).map(|_| rng.random_range(-500..500)).sum()
}

#[test]
fn numbers_of_every_type_and_shape_round_trip() {
    use DataType::*;
    let shapes: [fn(&mut ChaCha8Rng, i64) -> i64; 6] = [
        |_, _| 0,
        |rng, row| row * 1_000 + rng.random_range(0..5),
        |rng, _| rng.random::<i64>() >> rng.random_range(0..64),
        |rng, _| {
            [i64::MIN, i64::MAX, i32::MIN.into(), i32::MAX.into(), u32::MAX.into()][rng.random_range(0..5)]
        },
        |rng, _| i64::from(2_000 + noise(rng)),
        |_, row| row / 700 % 3 - 1,
    ];
    let types = [Boolean, Int8, Int16, Int32, Int64, UInt8, UInt16, UInt32, UInt64, Float32, Float64];
    let others =
        [Timestamp(TimeUnit::Nanosecond, None), Decimal128(9, 2), Decimal128(18, 0), Decimal128(30, 2)];
    for shape in shapes {
        for (rows, nulls) in [(1, 0.0), (130, 0.5), (8_192, 0.0), (9_000, 0.001), (4_097, 1.0)] {
            for data_type in types.iter().chain(&others) {
                round_trip(&with_nulls(&cast(&numbers(rows, shape), data_type).unwrap(), nulls));
            }
        }
    }
    round_trip(&(Arc::new(UInt64Array::from(vec![u64::MAX, 1, 1 << 63])) as ArrayRef));
}

#[test]
fn float_statistics_ignore_nan_and_cover_both_zeros() {
    for values in
        [vec![f64::NAN, 0.0], vec![-0.0, -f64::NAN], vec![f64::NAN], vec![f64::INFINITY, -1.0, -2.0]]
    {
        let array: ArrayRef = Arc::new(Float64Array::from(values));
        round_trip(&array);
        round_trip(&cast(&array, &DataType::Float32).unwrap());
    }
}

#[test]
fn encodings_follow_size_and_decoding_cost() {
    let times = round_trip(&numbers(ROWS, |rng, row| row * 10_000 + rng.random_range(0..500)));
    assert!(times.has(Encoding::DELTA_BINARY_PACKED));
    assert_eq!(times.chunk(0).compression(), Compression::UNCOMPRESSED);
    let codes = round_trip(&numbers(ROWS, |rng, _| rng.random_range(0..8) * 123_456_789));
    assert!(codes.has(Encoding::RLE_DICTIONARY) && codes.bits_per_row() < 3.2);
    assert_eq!(codes.chunk(0).compression(), Compression::UNCOMPRESSED);
    let noisy = round_trip(&numbers(ROWS, |rng, _| i64::from(2_000 + noise(rng))));
    assert!(
        noisy.has(Encoding::BYTE_STREAM_SPLIT) && noisy.bits_per_row() < 11.5,
        "{}",
        noisy.bits_per_row()
    );
    let pages = noisy.metadata.offset_index().unwrap()[0][0].page_locations();
    assert!(pages.iter().map(|page| page.first_row_index).eq((0..50_000).step_by(4_096)));
}

#[test]
fn a_dictionary_is_given_up_when_the_data_changes() {
    let value = |rng: &mut ChaCha8Rng, row| if row < 40_000 { rng.random_range(0..8) << 40 } else { row * 7 };
    let written = round_trip(&with_nulls(&numbers(100_000, value), 0.01));
    assert!(written.has(Encoding::RLE_DICTIONARY) && written.has(Encoding::DELTA_BINARY_PACKED));
    assert!(written.bits_per_row() < 4.0, "{}", written.bits_per_row());
}

#[test]
fn text_round_trips_within_its_page_bounds() {
    type Shape = fn(&mut ChaCha8Rng, usize) -> String;
    let shapes: [(Shape, usize, bool); 6] = [
        (|rng, _| ["ok", "", "warning"][rng.random_range(0..3)].to_owned(), ROWS, true),
        (|_, row| format!("device-{}", row / 300), ROWS, true),
        (|_, row| format!("order-{row:09}"), ROWS, false),
        // The dictionary becomes full.
        (|rng, row| format!("{:060}", if row < 40_000 { 0 } else { rng.random::<u64>() }), 70_000, true),
        (|rng, _| format!("a{}{}", "é".repeat(2_000), rng.random::<u64>()), 1_000, false),
        (|_, row| format!("{}{row}", char::MAX.to_string().repeat(20)), 3, false),
    ];
    for (shape, rows, is_dictionary) in shapes {
        let mut rng = ChaCha8Rng::seed_from_u64(7);
        let array: ArrayRef =
            Arc::new(StringArray::from_iter_values((0..rows).map(|row| shape(&mut rng, row))));
        round_trip(&with_nulls(&array, 1.0));
        round_trip(&cast(&array, &DataType::Binary).unwrap());
        let array = with_nulls(&array, 0.05);
        let written = round_trip(&array);
        assert_eq!(written.has(Encoding::RLE_DICTIONARY), is_dictionary);
        let ColumnIndexMetaData::BYTE_ARRAY(index) = &written.metadata.column_index().unwrap()[0][0] else {
            panic!("no column index");
        };
        let pages = written.metadata.offset_index().unwrap()[0][0].page_locations();
        let starts: Vec<usize> =
            pages.iter().map(|page| page.first_row_index as usize).chain([rows]).collect();
        assert!((0..rows).step_by(4_096).all(|row| starts.contains(&row)));
        for (page, rows) in starts.windows(2).enumerate() {
            let values = array.as_string::<i32>().slice(rows[0], rows[1] - rows[0]);
            let text = |bound| std::str::from_utf8(bound).unwrap();
            assert!(index.min_value(page).map(text) <= min_string(&values));
            assert!(index.max_value(page).map(text) >= max_string(&values));
            assert!(values.iter().flatten().map(str::len).sum::<usize>() < 1_100_000);
        }
    }
}

fn choose(array: &ArrayRef) -> Option<Scaling> {
    let mut sample = Sample::default();
    sample.add(array, 2_048);
    sample.choose(array.data_type() == &DataType::Float64)
}

fn bits(array: &ArrayRef) -> Vec<Option<u64>> {
    match array.as_primitive_opt::<Float32Type>() {
        Some(floats) => floats.iter().map(|value| value.map(|value| value.to_bits().into())).collect(),
        None => array.as_primitive::<Float64Type>().iter().map(|value| value.map(f64::to_bits)).collect(),
    }
}

/// Checks that the two leaves give every bit back.
fn scaled_round_trip(array: &ArrayRef, scaling: Scaling) -> Written {
    let written = write(array, Some(scaling));
    let column = ScaledColumn::by_leaf(written.metadata.file_metadata().schema_descr()).unwrap()[0].unwrap();
    assert_eq!((column.scale, column.is_double), (scaling.scale, array.data_type() == &DataType::Float64));
    let integers = written.leaves[0].as_primitive::<Decimal128Type>();
    integers.validate_decimal_precision(integers.precision()).unwrap();
    let values: Float64Array = integers.unary(|integer| column.value(integer as i64));
    let values = bits(&cast(&values, array.data_type()).unwrap());
    let both = values.into_iter().zip(bits(&written.leaves[column.exceptions_leaf]));
    assert!(both.map(|(value, exception)| value.xor(exception)).eq(bits(array)), "{scaling:?}");
    written
}

#[test]
fn every_scaling_keeps_every_bit() {
    let odd =
        [-0.0, f64::NAN, f64::from_bits(0xFFF4_0000_0000_0001), f64::INFINITY, f64::MIN, 5e-324, 0.1 + 0.2];
    let limits = [1e9, -1e9, 999_999_999.0, 1e7, 2_251_799_813_685_248.0, -2_251_799_813_685_247.0, 1e19];
    let array = doubles(|rng, _| match rng.random_range(0..20) {
        0 => odd[rng.random_range(0..7)],
        1 => limits[rng.random_range(0..7)],
        2 => rng.random(),
        3..8 => f64::from(noise(rng)) / 100.0,
        _ => f64::from(noise(rng)),
    });
    let array = with_nulls(&array.slice(3, 9_000), 0.1);
    for rule in Rule::ALL {
        for (digits, is_wide) in [(0, false), (0, true), (2, false), (9, false), (15, true)] {
            let scaling = Scaling { scale: Scale::new(digits, rule).unwrap(), is_wide };
            scaled_round_trip(&array, scaling);
            scaled_round_trip(&cast(&array, &DataType::Float32).unwrap(), scaling);
        }
    }
}

#[test]
fn decimals_get_the_scale_that_fits() {
    let decimals = doubles(|rng, _| f64::from(2_000 + noise(rng)) / 100.0);
    let floats = cast(&decimals, &DataType::Float32).unwrap();
    let cases = [
        (with_nulls(&decimals, 0.99), 2, Rule::Divide, false),
        (cast(&floats, &DataType::Float64).unwrap(), 2, Rule::Narrow, false),
        (floats, 2, Rule::Divide, false),
        (doubles(|rng, _| f64::from(noise(rng)) * 0.1), 1, Rule::Multiply, false),
        (doubles(|rng, _| f64::from(1_213_456_789 + noise(rng)) / 1e7), 7, Rule::Divide, true),
        // The first rows are whole numbers.
        (
            doubles(|rng, row| f64::from(noise(rng)) / if row < 35_000 { 1.0 } else { 1e3 }),
            3,
            Rule::Divide,
            false,
        ),
    ];
    for (array, digits, rule, is_wide) in cases {
        let scaling = choose(&array).unwrap();
        assert_eq!(scaling, Scaling { scale: Scale::new(digits, rule).unwrap(), is_wide });
        let written = scaled_round_trip(&array, scaling);
        assert_eq!(written.leaves[1].null_count(), ROWS);
        assert!(written.chunk(1).compressed_size() < 50);
    }
}

#[test]
fn other_floats_are_not_scaled() {
    let full = doubles(|rng, _| rng.random_range(0.0..40.0));
    assert_eq!(choose(&cast(&full, &DataType::Float32).unwrap()), None);
    assert_eq!(choose(&full), None);
    assert_eq!(choose(&with_nulls(&full, 1.0)), None);
    assert_eq!(choose(&doubles(|_, row| f64::from(row % 4) / 2.0)), None);
}

#[test]
fn a_wrong_scale_costs_little() {
    let array = doubles(|rng, _| f64::from(noise(rng)) / 100.0);
    let wrong =
        scaled_round_trip(&array, Scaling { scale: Scale::new(1, Rule::Divide).unwrap(), is_wide: false });
    assert!(wrong.bits_per_row() < round_trip(&array).bits_per_row() * 1.02);
}
