//! Typed columns of Parquet must give the same statistics, messages and rows as their text.

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BooleanArray, Decimal128Array, Float64Array, Int64Array, RecordBatch, StringArray, UInt64Array,
};
use arrow::compute::cast;
use arrow::datatypes::{DataType as Arrow, TimeUnit};
use model::{DataType, Precision};
use parquet::arrow::ArrowWriter;
use parquet::basic::Encoding;
use parquet::file::metadata::{KeyValue, ParquetMetaDataWriter};
use parquet::file::properties::WriterProperties;
use rand::prelude::*;

use super::tests::{ONE_BLOCK, Report, import_with};
use crate::detect::keys::Keys;
use crate::detect::profile::Profile;
use crate::export_schema::{ExportColumn, ExportSchema, PARQUET_KEY, Role};
use crate::read::Input;
use crate::read::parallel::for_each_block;
use crate::read::parallelism::Parallelism;
use crate::read::record::{Kind, LINE_BYTES_MAX};
use crate::read::source::Source;
use crate::{Options, TableName};

const ROWS: i32 = 600;
/// Midnight before the clocks of Berlin go forward, and before they go back.
const DAYS_S: [i64; 2] = [1_774_742_400, 1_761_436_800];
const ODD_INTEGERS: [i64; 9] =
    [-1, 300, 20_260_101, 55_000_000, 1_774_742_400, 2_601_011_200, (1 << 53) + 1, i64::MIN, i64::MAX];
const ODD_FLOATS: [f64; 11] =
    [f64::NAN, f64::INFINITY, -0.0, 1e-7, 0.1 + 0.2, 20_260_101.5, 55e6, 1.7e9, 1e12, 9.1e15, 1e300];

/// The values of `usual`, and now and then NULL or one of `odd`. Most blocks have no odd value.
fn values<T: Copy>(random: &mut StdRng, odd: &[T], usual: impl Fn(i32) -> T) -> Vec<Option<T>> {
    let nulls: u32 = *[0, 0, 3, 300].choose(random).unwrap();
    let value = |row: i32| match random.random_range(0..400) {
        _ if row == 0 => Some(usual(row)),
        0 => odd.choose(random).copied(),
        draw if draw <= nulls => None,
        _ => Some(usual(row)),
    };
    (0..ROWS).map(value).collect()
}

fn times(random: &mut StdRng, data_type: &Arrow) -> ArrayRef {
    let per_second: i64 = match data_type {
        Arrow::Timestamp(TimeUnit::Microsecond, _) => 1_000_000,
        Arrow::Timestamp(TimeUnit::Nanosecond, _) => 1_000_000_000,
        _ => 1_000,
    };
    let start = *DAYS_S.choose(random).unwrap() * per_second;
    let odd = [-1, 0, start + 1, start + per_second / 2, 9_000_000_000 * per_second];
    let ticks = values(random, &odd, |row| start + i64::from(row / 3) * 60 * per_second);
    cast(&Int64Array::from(ticks), data_type).unwrap()
}

fn numbers(random: &mut StdRng, data_type: &Arrow) -> ArrayRef {
    let array: ArrayRef = match data_type {
        Arrow::Boolean => Arc::new(BooleanArray::from(values(random, &[false], |row| row != 500))),
        Arrow::UInt64 => Arc::new(UInt64Array::from(values(random, &[u64::MAX, 1 << 60], |_| 7))),
        Arrow::Decimal128(..) => {
            let odd = [
                5,
                -5,
                2_026_010_150,
                5_500_000_025,
                177_474_240_000,
                (1 << 53) + 1,
                -999_999_999_999_999_999,
            ];
            let digits: Vec<Option<i128>> = values(random, &odd, |row| i128::from(row * 7 - 140));
            return Arc::new(Decimal128Array::from(digits).with_data_type(data_type.clone()));
        }
        Arrow::Float32 | Arrow::Float64 => {
            Arc::new(Float64Array::from(values(random, &ODD_FLOATS, |row| f64::from(row) / 10.0)))
        }
        _ => Arc::new(Int64Array::from(values(random, &ODD_INTEGERS, |row| i64::from(row % 120)))),
    };
    cast(&array, data_type).unwrap()
}

fn file(columns: Vec<(&str, ArrayRef)>, exported: Option<ExportSchema>) -> Vec<u8> {
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
    if let Some(schema) = exported {
        let text = serde_json::to_string(&schema).unwrap();
        writer.append_key_value_metadata(KeyValue::new(PARQUET_KEY.to_owned(), text));
    }
    // Row groups end within blocks.
    for first in (0..batch.num_rows()).step_by(250) {
        writer.write(&batch.slice(first, (batch.num_rows() - first).min(250))).unwrap();
        writer.flush().unwrap();
    }
    writer.into_inner().unwrap()
}

fn messy_file(random: &mut StdRng) -> Vec<u8> {
    let is_exported = random.random_ratio(1, 5);
    let precision = *[Precision::Ms, Precision::Us, Precision::Ns].choose(random).unwrap();
    let local = Arrow::Timestamp(model::arrow_unit(precision), None);
    let time_type = match random.random_range(0..5) {
        0 if !is_exported => Arrow::Int64,
        1 | 2 if !is_exported => local,
        _ => DataType::Timestamp.arrow(precision),
    };
    let types = [
        Arrow::Float64,
        Arrow::Float32,
        Arrow::Int64,
        Arrow::Int16,
        Arrow::UInt32,
        Arrow::UInt64,
        Arrow::Boolean,
    ];
    let (own, long) = (types.choose(random).unwrap(), "x".repeat(300));
    let note = if random.random() { long.as_str() } else { "ok" };
    let sites = (0..ROWS).zip(["a", "b", "c"].into_iter().cycle()).map(|(_, site)| site);
    let mut columns: Vec<(&str, ArrayRef)> = vec![
        ("ts", times(random, &time_type)),
        ("site", Arc::new(StringArray::from_iter_values(Vec::from_iter(sites))) as ArrayRef),
        ("v", numbers(random, own)),
        (
            "note",
            Arc::new(StringArray::from(values(random, &["", "NA", "12", "true", "é"], |_| note))) as ArrayRef,
        ),
        ("unit", Arc::new(Int64Array::from_iter_values((0..ROWS).map(|row| i64::from(row % 3)))) as ArrayRef),
        ("w", numbers(random, &Arrow::Float64)),
        ("n", numbers(random, &Arrow::Int64)),
    ];
    if time_type != Arrow::Int64 && random.random() {
        columns.push(("seen", times(random, &time_type)));
    }
    if !is_exported {
        let (precision, scale) =
            *[(18, 0), (18, 2), (18, 3), (18, 18), (38, 2), (38, 20)].choose(random).unwrap();
        columns.push(("price", numbers(random, &Arrow::Decimal128(precision, scale))));
    }
    let describe = |(name, array): &(&str, ArrayRef)| ExportColumn {
        name: (*name).to_owned(),
        data_type: DataType::from_arrow(array.data_type(), 300).unwrap(),
        role: match *name {
            "ts" => Role::Time,
            "site" => Role::Tag,
            _ => Role::Value,
        },
    };
    let described = columns.iter().filter(|_| is_exported).map(describe).collect();
    let schema = ExportSchema { columns: described, precision, keep_days: None, raw_text: false };
    file(columns, is_exported.then_some(schema))
}

fn open(content: &[u8], keeps_types: bool, parallelism: Parallelism) -> (Input, Options) {
    let mut args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
    let source = Source::from_pipe("f", std::io::Cursor::new(content.to_vec())).unwrap();
    let exported = crate::detect::exported::open(&source, None, &mut args, &mut Vec::new()).unwrap();
    let input = exported.unwrap_or_else(|| crate::detect::open(source, &args, &mut Vec::new()).unwrap());
    (Input { keeps_types, parallelism, ..input }, args)
}

fn import(content: &[u8], flags: &str, data_type: Option<DataType>, typed: Option<Parallelism>) -> Report {
    import_with(content, flags, data_type, &|input| {
        (input.keeps_types, input.parallelism) = (typed.is_some(), typed.unwrap_or(ONE_BLOCK));
    })
}

fn small_blocks(random: &mut StdRng) -> Parallelism {
    Parallelism { threads: random.random_range(1..3), block_bytes: *[1, 30_000].choose(random).unwrap() }
}

#[test]
fn typed_columns_have_the_text_and_the_statistics_of_formatted_ones() {
    for seed in 0..30 {
        let mut random = StdRng::seed_from_u64(seed);
        let content = messy_file(&mut random);
        let read = |keeps_types: bool, parallelism: Parallelism| {
            let (input, args) = open(&content, keeps_types, parallelism);
            let (columns, mut cells) = (Vec::from_iter(0..input.names.len()), Vec::<String>::new());
            for_each_block(
                &input,
                |_| (),
                |_, block| {
                    assert_eq!(block.typed(5).is_some(), keeps_types && block.rows() > 0);
                    block.format(&columns).unwrap();
                    let text = |row: usize| {
                        let cells = Vec::from_iter(columns.iter().map(|at| block.row(row).cell(*at)));
                        format!("{} {cells:?}", block.line(row))
                    };
                    Vec::from_iter((0..block.rows()).map(text))
                },
                |rows| {
                    cells.extend(rows);
                    Ok(())
                },
            )
            .unwrap();
            let mut profile = Profile::of(&input, &args, &[]).unwrap();
            for column in &mut profile.columns {
                if matches!(input.declared_type(column.index), Some(DataType::Float | DataType::Double)) {
                    column.bytes_max = column.bytes_max.min(3);
                }
            }
            (cells, format!("{:?} {}", profile.columns, profile.keys.sample.is_unique()))
        };
        assert_eq!(read(true, small_blocks(&mut random)), read(false, ONE_BLOCK), "seed={seed}");
    }
}

#[test]
fn typed_columns_give_the_key_sample_of_their_text() {
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let (content, parallelism) = (messy_file(&mut random), small_blocks(&mut random));
        let sample = |keeps_types: bool| {
            let (input, _) = open(&content, keeps_types, Parallelism { threads: 1, ..parallelism });
            format!("{:?}", Keys::of(&input, &[0, 1, 2, 3]).unwrap().sample)
        };
        assert_eq!(sample(true), sample(false), "seed={seed}");
    }
}

#[test]
fn typed_columns_are_imported_like_their_text() {
    const FLAGS: [&str; 8] = [
        "--ts ts --tags site",
        "--ts ts --tags site,unit --tz Europe/Berlin",
        "--ts ts --tags unit --tz Europe/Berlin --repeated-hour first",
        "--ts ts --tags site --precision ms",
        "--ts ts --tags site --null 7 --null 0.5",
        "--ts ts --tags site --name t{site}{unit} --decimal ,",
        "--ts ts --allow-repeats",
        "",
    ];
    const TYPES: [DataType; 7] = [
        DataType::Double,
        DataType::Float,
        DataType::TinyInt,
        DataType::UBigInt,
        DataType::Bool,
        DataType::Timestamp,
        DataType::Varchar(4),
    ];
    let mut imports_with_rows = 0;
    for seed in 0..64 {
        let mut random = StdRng::seed_from_u64(seed);
        let content = messy_file(&mut random);
        let on_error = if random.random_ratio(1, 5) { "stop" } else { "skip" };
        let flags = format!("{} --on-error {on_error}", FLAGS.choose(&mut random).unwrap());
        let data_type = TYPES.choose(&mut random).copied().filter(|_| seed % 2 == 0);
        let typed = import(&content, &flags, data_type, Some(small_blocks(&mut random)));
        assert_eq!(typed, import(&content, &flags, data_type, None), "seed={seed} flags={flags}");
        imports_with_rows += usize::from(!typed.rows.is_empty());
    }
    assert!(imports_with_rows > 20, "{imports_with_rows}");
}

#[test]
fn repeated_text_is_examined_and_imported_like_single_cells() {
    const USUAL: [&str; 5] = ["ok", "info", "true", "a text that no view holds", "é"];
    const ODD: [&str; 9] = ["", " ", "NA", "12", "1,5", "'=1", " ok", "2026-01-01T00:00:00", "Mar 3 2026"];
    const FLAGS: [&str; 5] = [
        "--tags site",
        "--tags site,unit",
        "--tags site,unit --name t{site}",
        "--tags unit --name t{unit}{v}",
        "--tags site --null ok",
    ];
    let mut imports_with_rows = 0;
    for seed in 0..30 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut texts = |odd: &[&'static str], usual: &[&'static str]| -> ArrayRef {
            let usual = |row: i32| usual[row.cast_unsigned() as usize % usual.len()];
            Arc::new(StringArray::from(values(&mut random, odd, usual)))
        };
        let ticks = Int64Array::from_iter_values((0..ROWS).map(|row| (DAYS_S[0] + i64::from(row)) * 1_000));
        let columns: Vec<(&str, ArrayRef)> = vec![
            ("ts", cast(&ticks, &DataType::Timestamp.arrow(Precision::Ms)).unwrap()),
            ("site", texts(&ODD, &USUAL)),
            ("unit", texts(&ODD, &["1", "2", if seed % 2 == 0 { "3" } else { "NA" }])),
            ("v", texts(&ODD, &USUAL)),
            ("state", texts(&["off"], &["on", "true", "Mar 3 2026", "12", "NA"])),
        ];
        let (content, parallelism) = (file(columns, None), small_blocks(&mut random));
        let (input, _) = open(&content, true, ONE_BLOCK);
        let has_words = |is_numbered: bool| {
            assert!(is_numbered, "seed={seed}");
            Ok(())
        };
        for_each_block(&input, |_| (), |_, block| block.rows() == 0 || block.words(1).is_some(), has_words)
            .unwrap();
        let profile = |keeps_types: bool| {
            let (input, args) = open(&content, keeps_types, Parallelism { threads: 1, ..parallelism });
            let columns = Profile::of(&input, &args, &[]).unwrap().columns;
            format!("{columns:?} {:?}", Keys::of(&input, &[0, 1, 2]).unwrap().sample)
        };
        assert_eq!(profile(true), profile(false), "seed={seed}");
        let flags = format!("--ts ts {} --on-error skip", FLAGS.choose(&mut random).unwrap());
        let data_type = (seed % 3 == 0).then_some(DataType::Varchar(4));
        let typed = import(&content, &flags, data_type, Some(parallelism));
        assert_eq!(typed, import(&content, &flags, data_type, None), "seed={seed} flags={flags}");
        imports_with_rows += usize::from(!typed.rows.is_empty());
    }
    assert!(imports_with_rows > 5, "{imports_with_rows}");
}

#[test]
fn text_is_read_alike_from_dictionaries_and_pages() {
    for seed in 0..24 {
        let mut random = StdRng::seed_from_u64(seed);
        let chars_max: usize = *[3, 20, 20, 2_000].choose(&mut random).unwrap();
        let text = |row: i32| {
            let (letter, count) =
                (["a", "é", "7"].choose(&mut random).unwrap(), random.random_range(0..chars_max));
            (row % 7 != 3).then(|| letter.repeat(count))
        };
        let texts = Vec::from_iter((0..ROWS).map(text));
        let array: ArrayRef = Arc::new(StringArray::from(texts.clone()));
        let batch = RecordBatch::try_from_iter([("note", array)]).unwrap();
        let builder = WriterProperties::builder().set_write_batch_size(20).set_data_page_row_count_limit(40);
        let encodings = [Encoding::PLAIN, Encoding::DELTA_LENGTH_BYTE_ARRAY, Encoding::DELTA_BYTE_ARRAY];
        let builder = match seed % 3 {
            0 => builder,
            // The writer changes to plain pages within a row group.
            1 => builder.set_dictionary_page_size_limit(300),
            _ => builder.set_dictionary_enabled(false).set_encoding(*encodings.choose(&mut random).unwrap()),
        };
        let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(builder.build())).unwrap();
        for first in [0, 200, 400] {
            writer.write(&batch.slice(first, 200)).unwrap();
            writer.flush().unwrap();
        }
        let (input, _) = open(&writer.into_inner().unwrap(), true, small_blocks(&mut random));
        let mut found = Vec::<Option<String>>::new();
        for_each_block(
            &input,
            |_| (),
            |_, block| {
                block.format(&[0]).unwrap();
                let cells = (0..block.rows()).map(|row| block.row(row).cell(0));
                Vec::from_iter(cells.map(|cell| (cell.kind == Kind::String).then(|| cell.text.to_owned())))
            },
            |cells| {
                found.extend(cells);
                Ok(())
            },
        )
        .unwrap();
        assert_eq!(found, texts, "seed={seed}");
    }
}

#[test]
fn typed_cells_count_toward_the_length_of_a_row() {
    for (text_bytes, fits) in [(LINE_BYTES_MAX - 3, true), (LINE_BYTES_MAX - 2, false)] {
        let texts: ArrayRef = Arc::new(StringArray::from(vec![String::new(), "x".repeat(text_bytes)]));
        let counts: ArrayRef = Arc::new(Int64Array::from(vec![1, 123]));
        let (input, _) = open(&file(vec![("n", counts), ("note", texts)], None), true, ONE_BLOCK);
        let error = for_each_block(&input, |_| (), |_, _| (), Ok).err();
        assert_eq!(error.is_none(), fits);
        assert!(error.is_none_or(|error| error.message().contains("line is too long: file=f line=2 ")));
    }
}

#[test]
fn the_pages_decide_the_number_of_rows() {
    let counts: ArrayRef = Arc::new(Int64Array::from_iter_values(0..200));
    let texts = cast(&counts, &Arrow::Utf8).unwrap();
    for (array, stated) in [(&counts, 100), (&counts, 300), (&texts, 100), (&texts, 300)] {
        let batch = RecordBatch::try_from_iter([("v", Arc::clone(array))]).unwrap();
        let mut content = Vec::new();
        let mut writer = ArrowWriter::try_new(&mut content, batch.schema(), None).unwrap();
        writer.write(&batch).unwrap();
        let mut footer = writer.close().unwrap().into_builder();
        for group in footer.take_row_groups() {
            footer = footer.add_row_group(group.into_builder().set_num_rows(stated).build().unwrap());
        }
        // The last footer counts.
        let footer = footer.set_column_index(None).set_offset_index(None).build();
        ParquetMetaDataWriter::new(&mut content, &footer).finish().unwrap();
        let (input, mut rows) = (open(&content, true, ONE_BLOCK).0, 0);
        let count = |more: usize| {
            rows += more;
            Ok(())
        };
        for_each_block(&input, |_| (), |_, block| block.rows(), count).unwrap();
        assert_eq!(rows, 200, "{stated}");
    }
}

#[test]
fn a_block_ends_early_if_a_dictionary_expands_to_long_text() {
    let long = "x".repeat(10_000);
    let texts: ArrayRef = Arc::new(StringArray::from(vec![long.as_str(); 300]));
    let counts: ArrayRef = Arc::new(Int64Array::from_iter_values(0..300));
    let (input, _) = open(&file(vec![("n", counts), ("note", texts)], None), true, ONE_BLOCK);
    let mut blocks = Vec::new();
    for_each_block(
        &input,
        |_| (),
        |_, block| {
            block.format(&[0]).unwrap();
            (block.rows() > 0).then(|| format!("{} from {}", block.rows(), block.row(0).cell(0).text))
        },
        |block| {
            blocks.extend(block);
            Ok(())
        },
    )
    .unwrap();
    assert_eq!(blocks, ["128 from 0", "128 from 128", "44 from 256"]);
}
