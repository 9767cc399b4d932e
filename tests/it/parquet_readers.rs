//! Data files are valid Parquet: the `parquet` crate, a current DuckDB and pyarrow can open them.

use std::path::Path;
use std::process::Command;

use arrow::datatypes::{DataType, TimeUnit};
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;

use crate::support::{Server, fetch};

/// What a script says, run over the files of the super table that has `tbname` among its columns.
const SCRIPT: &str = r#"
import glob, sys
import duckdb, pyarrow.parquet as pq
files = sorted(glob.glob(sys.argv[1] + "/*.parquet"))
first = pq.read_table(files[0])
print("names", ",".join(first.column_names))
print("types", ",".join(str(f.type) for f in first.schema))
print("rows", sum(pq.read_table(f).num_rows for f in files))
meta = pq.ParquetFile(files[0]).metadata
print("statistics", all(meta.row_group(0).column(i).is_stats_set for i in range(meta.num_columns)))
con = duckdb.connect()
rel = f"read_parquet({files!r})"
print("duck", con.execute(f"select tbname, count(*), sum(i), min(coalesce(f::float, _exceptions_3)), max(ts), count(s) from {rel} group by tbname order by tbname").fetchall())
print("text", con.execute(f"select s from {rel} where s is not null order by ts, tbname limit 2").fetchall())
print("pruned", con.execute(f"select count(*) from {rel} where ts >= timestamp '2023-11-15'").fetchall())
"#;

const DATA_FILES: &str = "vnode/2/data";

/// A stopped server with data files, and their rows as comma-separated text.
fn flushed() -> (Server, Vec<String>) {
    let mut server = Server::start();
    server.sql(
        "CREATE DATABASE d VGROUPS 1 DURATION 1d; \
         CREATE STABLE d.s (ts TIMESTAMP, i INT, f FLOAT, u BIGINT UNSIGNED, b BOOL, s NCHAR(20), t TIMESTAMP) TAGS (g INT)",
    );
    let mut written = Vec::new();
    for day in 0..2_i64 {
        for table in 0..3 {
            let rows: Vec<String> = (0..100)
                .map(|n| {
                    let ts = 1_700_000_000_000_i64 + day * 86_400_000 + n;
                    let text = if n % 2 == 0 { format!("'té{n}'") } else { "NULL".to_owned() };
                    let (even, unquoted) = (n % 2 == 0, text.trim_matches('\''));
                    written.push(format!("c{table},{ts},{n},{n}.5,{},{even},{unquoted},{ts},NULL", u64::MAX));
                    format!("({ts}, {n}, {n}.5, 18446744073709551615, {}, {text}, {ts})", n % 2 == 0)
                })
                .collect();
            server.sql(&format!("INSERT INTO d.c{table} USING d.s TAGS ({table}) VALUES {}", rows.join(" ")));
        }
    }
    server.sql("FLUSH DATABASE d");
    server.terminate();
    (server, written)
}

#[test]
fn the_parquet_crate_reads_data_files() {
    let (server, mut written) = flushed();
    let dir = server.data_dir().join(DATA_FILES);
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut read = Vec::new();
    for path in paths.filter(|path| path.extension().is_some_and(|ext| ext == "parquet")) {
        check_metadata(&path);
        read.extend(read_rows(&path));
    }
    read.sort();
    written.sort();
    assert_eq!(read, written);
}

fn check_metadata(path: &Path) {
    use DataType::{Boolean, Decimal128, Float32, Int32, Timestamp, UInt64, Utf8};
    let reader = ParquetRecordBatchReaderBuilder::try_new(std::fs::File::open(path).unwrap()).unwrap();
    let fields = reader.schema().fields().iter();
    let (names, types): (Vec<_>, Vec<_>) = fields.map(|f| (f.name().as_str(), f.data_type().clone())).unzip();
    let time = || Timestamp(TimeUnit::Millisecond, None);
    assert_eq!(names, ["tbname", "ts", "i", "f", "u", "b", "s", "t", "_exceptions_3"]);
    assert_eq!(types, [Utf8, time(), Int32, Decimal128(9, 1), UInt64, Boolean, Utf8, time(), Float32]);
    for column in reader.metadata().row_group(0).columns() {
        assert!(column.statistics().is_some(), "{column:?}");
    }
}

/// The rows of a file as comma-separated text.
fn read_rows(path: &Path) -> Vec<String> {
    let cell = |(_, field): (String, Field)| match field {
        Field::Null => "NULL".to_owned(),
        Field::Str(text) => text,
        Field::TimestampMillis(ms) => ms.to_string(),
        other => other.to_string(),
    };
    let rows = SerializedFileReader::try_from(path).unwrap().into_iter();
    rows.map(|row| row.unwrap().into_columns().into_iter().map(cell).collect::<Vec<_>>().join(",")).collect()
}

#[test]
#[ignore = "real clients: needs Python, DuckDB and pyarrow; run tests/clients/run"]
fn duckdb_and_pyarrow_read_data_files() {
    let (server, _) = flushed();
    let (python, dir) = (fetch(&["python"]), server.data_dir().join(DATA_FILES));
    let output = Command::new(python).args(["-c", SCRIPT]).arg(dir).output().expect("python");
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let lines: Vec<&str> = text.lines().collect();
    let day = |ts: &str| format!("datetime.datetime(2023, 11, {ts})");
    let duck: Vec<String> = (0..3)
        .map(|table| format!("('c{table}', 200, 9900, 0.5, {}, 100)", day("15, 22, 13, 20, 99000")))
        .collect();
    let expected = [
        "names tbname,ts,i,f,u,b,s,t,_exceptions_3".to_owned(),
        "types string,timestamp[ms],int32,decimal128(9, 1),uint64,bool,string,timestamp[ms],float".to_owned(),
        "rows 600".to_owned(),
        "statistics True".to_owned(),
        format!("duck [{}]", duck.join(", ")),
        "text [('té0',), ('té0',)]".to_owned(),
        "pruned [(300,)]".to_owned(),
    ];
    assert_eq!(lines, expected);
}
