//! Pipes, gzip, JSON Lines and Parquet.

use std::io::Write as _;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, DictionaryArray, Float32Array, RecordBatch, StringArray,
    TimestampMicrosecondArray, UInt64Array,
};
use arrow::datatypes::Int8Type;

use super::{Fixture, TWO_ROWS};

const CSV: &[u8] = b"ts,v\n2026-01-25 08:00:00,1\n2026-01-25 09:00:00,2\n";

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn stdin_pipes_and_gzip_are_read() {
    let f = Fixture::new();
    f.pipe("-", CSV).has("*", &TWO_ROWS);
    f.pipe("/dev/stdin", &*gzip(CSV)).has("*", &TWO_ROWS);
    f.load([gzip(&CSV[..20]), gzip(&CSV[20..])].concat(), &[]).has("*", &TWO_ROWS);
}

#[test]
fn damaged_and_unsupported_files_are_named() {
    let f = Fixture::new();
    let packed = gzip(&CSV.repeat(2_000));
    f.load(&packed[..packed.len() - 4], &["--on-error", "skip"]).is_refused(&["gzip", "incomplete"]);
    f.load(b"PK\x03\x04\x14\x00", &[]).is_refused(&["xlsx"]);
    f.load("[\n {\"ts\": 1}\n", &[]).is_refused(&["JSON array is not closed"]);
}

#[test]
fn json_lines_keep_their_types_and_late_keys() {
    let f = Fixture::new();
    let file = r#"{"v":1.200,"ts":"2026-01-25T08:00:00Z","id":"017","ok":true,"big":89000000001234567891}

{"ts":"2026-01-25T09:00:00Z","id":"","v":NaN,"ok":null,"more":[1]}
"#;
    f.load(file, &[])
        .has("v, id, ok, big, more", &["1.2,017,true,89000000001234567891,", ",\"\",,,[1]"])
        .says(&["(`ts` TIMESTAMP, `v` DOUBLE, `id` VARCHAR(16), `ok` BOOL"]);
    f.load(format!("{file}{{\"ts\":\n{{\"v\":1,\"v\":2}}\n"), &["--on-error", "skip"]).says(&[
        "line=4 is not a JSON object",
        "line=5 has the key v twice",
        "rows=4 written=2 skipped=2",
    ]);
}

#[test]
fn parquet_keeps_its_types_and_instants() {
    let times = TimestampMicrosecondArray::from(vec![1_769_328_000_000_000, 1_769_331_600_000_000]);
    let columns: [(_, ArrayRef); 8] = [
        ("ts", Arc::new(times.clone().with_timezone("+05:00"))),
        ("naive", Arc::new(times)),
        ("u", Arc::new(UInt64Array::from(vec![1, u64::MAX]))),
        ("f", Arc::new(Float32Array::from(vec![Some(0.1), None]))),
        ("ok", Arc::new(BooleanArray::from(vec![true, false]))),
        ("s", Arc::new(StringArray::from(vec![Some(""), None]))),
        ("b", Arc::new(BinaryArray::from(vec![&b"\x00\xff"[..], b""]))),
        ("id", Arc::new(DictionaryArray::<Int8Type>::from_iter(["7", "8"]))),
    ];
    let batch = RecordBatch::try_from_iter(columns).unwrap();
    let mut writer = parquet::arrow::ArrowWriter::try_new(Vec::new(), batch.schema(), None).unwrap();
    writer.write(&batch).unwrap();
    let file = writer.into_inner().unwrap();
    let f = Fixture::new();
    let rows = [
        "2026-01-25T08:00:00.000Z,2026-01-25T07:00:00.000Z,1,0.1,true,\"\",\\x00FF,7",
        "2026-01-25T09:00:00.000Z,2026-01-25T08:00:00.000Z,18446744073709551615,,false,,\\x,8",
    ];
    f.load(&file, &["--tags", "id", "--tz", "+01:00"]).has("*", &rows).says(&[
        "`f` FLOAT",
        "`b` VARBINARY",
        "`id` VARCHAR",
    ]);
    f.pipe("-", &*gzip(&file)).has("COUNT(*)", &["2"]);
    f.load(&file[..file.len() - 9], &[]).is_refused(&["Parquet"]);
}
