//! The ways in end as the same rows, and refuse the same: INSERT text, prepared INSERT, columns of the writer, CSV import.

use std::fmt::Write as _;

use client::{Code, Connection, Error, Table, Value};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::{Server, connect, query};

const FIRST_MS: i64 = 1_700_000_000_000;

/// Columns behind the timestamp, with their types.
const COLUMNS: [(&str, &str); 8] = [
    ("i", "INT"),
    ("b", "BIGINT"),
    ("u", "TINYINT UNSIGNED"),
    ("f", "FLOAT"),
    ("d", "DOUBLE"),
    ("o", "BOOL"),
    ("t", "VARCHAR(8)"),
    ("n", "NCHAR(4)"),
];

/// Rows that are given at once, all with the same columns.
struct Write {
    /// Places in [`COLUMNS`].
    columns: Vec<usize>,
    /// Number of the child, instant, and a value for each column.
    rows: Vec<(u8, i64, Vec<Value>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Text,
    Prepared,
    Columns,
    Import,
}

const WAYS: [Way; 4] = [Way::Text, Way::Prepared, Way::Columns, Way::Import];

impl Way {
    fn database(self) -> String {
        format!("by_{self:?}").to_lowercase()
    }
}

fn value(random: &mut StdRng, column: usize) -> Value {
    match COLUMNS[column].0 {
        "i" => Value::Int(random.random::<i32>().into()),
        "b" => Value::Int(random.random()),
        "u" => Value::UInt(random.random::<u8>().into()),
        "f" => Value::Double((f64::from(random.random::<i16>()) / 8.0).round()),
        "d" => Value::Double(f64::from(random.random::<i32>()) / 1_024.0),
        "o" => Value::Bool(random.random()),
        text => {
            let letters = ['a', 'Z', ' ', '\'', '"', '\\', ',', '%', '7'];
            let more = if text == "n" { ['ä', '水'] } else { ['x', 'y'] };
            let letter = |random: &mut StdRng| match random.random_range(0..11) {
                at @ 0..9 => letters[at],
                at => more[at - 9],
            };
            // An empty cell of a CSV file is NULL, so no text is empty.
            let length = random.random_range(1..=if text == "n" { 4 } else { 8 });
            Value::Text((0..length).map(|_| letter(random)).collect())
        }
    }
}

fn write(random: &mut StdRng) -> Write {
    let mut columns: Vec<usize> = (0..COLUMNS.len()).filter(|_| random.random_bool(0.7)).collect();
    if columns.is_empty() {
        columns.push(0);
    }
    let mut rows: Vec<(u8, i64, Vec<Value>)> = Vec::new();
    for _ in 0..random.random_range(1..40) {
        let (child, time) = (random.random_range(0..5), FIRST_MS + random.random_range(0..60) * 1_000);
        // Of one instant within a write INSERT takes the last values and the others the last row: the same without NULLs.
        let repeats = rows.iter().any(|(known, at, _)| (*known, *at) == (child, time));
        let mut value = |column: &usize| match random.random_bool(0.2) && !repeats {
            true => Value::Null,
            false => value(random, *column),
        };
        let values = columns.iter().map(&mut value).collect();
        rows.push((child, time, values));
    }
    Write { columns, rows }
}

fn tags(child: u8) -> [Value; 2] {
    [Value::Int(child.into()), Value::Text(format!("h{child}"))]
}

/// Written out to its last digit.
fn plain(value: &Value) -> String {
    if let Value::Double(number) = value { number.to_string() } else { value.to_string() }
}

fn literal(value: &Value) -> String {
    match value {
        Value::Text(text) => format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''")),
        other => plain(other),
    }
}

async fn by_text(connection: &Connection, database: &str, write: &Write) -> Result<u64, Error> {
    let names: Vec<_> = write.columns.iter().map(|at| COLUMNS[*at].0).collect();
    let mut sql = String::from("INSERT INTO");
    for (child, time, values) in &write.rows {
        let [g, h] = tags(*child);
        let values: Vec<_> = values.iter().map(literal).collect();
        let (g, h, names, values) = (literal(&g), literal(&h), names.join(","), values.join(","));
        let _ = write!(
            sql,
            " {database}.c{child} USING {database}.s TAGS ({g},{h}) (ts,{names}) VALUES ({time},{values})"
        );
    }
    Ok(connection.sql(&sql).await?.affected_rows())
}

async fn by_parameters(connection: &Connection, database: &str, write: &Write) -> Result<u64, Error> {
    let names: Vec<_> = write.columns.iter().map(|at| COLUMNS[*at].0).collect();
    let marks = vec!["?"; names.len() + 1].join(",");
    let sql =
        format!("INSERT INTO ? USING {database}.s TAGS (?,?) ({},ts) VALUES ({marks})", names.join(","));
    let mut insert = connection.prepare(&sql).await?;
    for (child, time, values) in &write.rows {
        let mut row = vec![Value::Text(format!("c{child}"))];
        row.extend(tags(*child));
        row.extend(values.iter().cloned());
        row.push(Value::Timestamp(*time));
        insert.bind(&row)?;
    }
    insert.execute().await
}

async fn by_columns(connection: &Connection, database: &str, write: &Write) -> Result<u64, Error> {
    let writer = connection.writer(database, "s").await?;
    let names: Vec<_> = ["ts"].into_iter().chain(write.columns.iter().map(|at| COLUMNS[*at].0)).collect();
    let mut batch = writer.batch_of(&names)?;
    for (child, time, values) in &write.rows {
        let table = batch.child(&format!("c{child}"), &tags(*child))?;
        batch.push(table, &[&[Value::Timestamp(*time)], &values[..]].concat())?;
    }
    writer.write(batch).await?;
    writer.flush().await
}

/// Answers no rows: `import` counts the lines that repeat an instant.
fn by_import(server: &Server, database: &str, write: &Write) -> Result<(), String> {
    let cell = |value: &Value| match value {
        Value::Null => String::new(),
        Value::Text(text) => format!("\"{}\"", text.replace('"', "\"\"")),
        other => plain(other),
    };
    let names: Vec<_> = write.columns.iter().map(|at| COLUMNS[*at].0).collect();
    let mut text = format!("g,h,ts,{}\n", names.join(","));
    for (child, time, values) in &write.rows {
        let values: Vec<_> = values.iter().map(cell).collect();
        let _ = writeln!(text, "{child},h{child},{time},{}", values.join(","));
    }
    let file = server.scratch().join("write.csv");
    std::fs::write(&file, text).expect("a file");
    let into = format!("{database}.s");
    let args =
        [file.to_str().expect("UTF-8"), "--into", &into, "--ts", "ts", "--tags", "g,h", "--name", "c{g}"];
    let output = server.run("import", &args);
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

async fn make_tables(connection: &Connection) {
    let columns: Vec<_> = COLUMNS.iter().map(|(name, data_type)| format!("{name} {data_type}")).collect();
    for way in WAYS {
        let database = way.database();
        query(connection, &format!("CREATE DATABASE {database} VGROUPS 3 KEEP 36500")).await;
        let columns = columns.join(", ");
        let sql = format!("CREATE STABLE {database}.s (ts TIMESTAMP, {columns}) TAGS (g INT, h VARCHAR(6))");
        query(connection, &sql).await;
    }
}

async fn everything(connection: &Connection, way: Way) -> Vec<String> {
    let sql = format!("SELECT tbname, g, h, * FROM {}.s ORDER BY tbname, ts", way.database());
    let rows = connection.sql(&sql).await.expect("a result").rows().await.expect("rows");
    rows.iter().map(|row| format!("{:?}", row.values().collect::<Vec<_>>())).collect()
}

/// `SEED=n` repeats one run.
#[tokio::test(flavor = "multi_thread")]
async fn every_way_ends_as_the_same_rows() {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(5);
    let mut random = StdRng::seed_from_u64(seed);
    let server = Server::start();
    let connection = connect(&server).await;
    make_tables(&connection).await;
    for number in 0..12 {
        let write = write(&mut random);
        let mut affected = Vec::new();
        for way in WAYS {
            let database = way.database();
            affected.push(match way {
                Way::Text => by_text(&connection, &database, &write).await.expect("inserted"),
                Way::Prepared => by_parameters(&connection, &database, &write).await.expect("bound"),
                Way::Columns => by_columns(&connection, &database, &write).await.expect("written"),
                Way::Import => {
                    by_import(&server, &database, &write)
                        .unwrap_or_else(|said| panic!("seed={seed}: {said}"));
                    affected[0]
                }
            });
        }
        assert!(affected.iter().all(|rows| *rows == affected[0]), "seed={seed} write={number}: {affected:?}");
        if number == 6 {
            for way in WAYS {
                query(&connection, &format!("FLUSH DATABASE {}", way.database())).await;
            }
        }
        let expected = everything(&connection, Way::Text).await;
        assert!(!expected.is_empty());
        for way in &WAYS[1..] {
            assert_eq!(everything(&connection, *way).await, expected, "seed={seed} write={number} {way:?}");
        }
    }
}

/// What INSERT text has a syntax error for, since the value stands in it, has the value's own code where values come as such.
/// A file names its bad cells by one code, and widens a column that is too narrow.
#[tokio::test(flavor = "multi_thread")]
async fn every_way_refuses_the_same() {
    let server = Server::start();
    let connection = connect(&server).await;
    make_tables(&connection).await;
    let at = |name: &str| COLUMNS.iter().position(|(column, _)| *column == name).expect("a column");
    let text = |text: &str| Value::Text(text.into());
    let (long, late) = (Code::ValueTooLong, Code::TimestampOutOfRange);
    let cases = [
        ("t", text("nine char"), FIRST_MS, long, long, None),
        ("n", text("fünf!"), FIRST_MS, long, long, None),
        ("i", Value::Int(1 << 31), FIRST_MS, Code::InsertSyntax, Code::OutOfRange, None),
        ("u", Value::Int(-1), FIRST_MS, Code::InsertSyntax, Code::OutOfRange, None),
        ("i", text("x"), FIRST_MS, Code::InsertSyntax, Code::WrongValueType, Some("0x6f07")),
        ("i", Value::Int(1), i64::MIN, late, late, Some("0x6f07")),
        ("i", Value::Int(1), i64::MAX, late, late, Some("0x6f07")),
    ];
    for (column, value, time, of_text, of_values, of_file) in cases {
        let what = format!("{column}={value} at {time}");
        let good = vec![Value::Null];
        let write = Write {
            columns: vec![at(column)],
            rows: vec![(0, FIRST_MS, good.clone()), (1, time, vec![value]), (2, FIRST_MS, good)],
        };
        let code = |refused: Result<u64, Error>| refused.expect_err(&what).code();
        assert_eq!(code(by_text(&connection, "by_text", &write).await), of_text, "{what}");
        assert_eq!(code(by_parameters(&connection, "by_prepared", &write).await), of_values, "{what}");
        assert_eq!(code(by_columns(&connection, "by_columns", &write).await), of_values, "{what}");
        if let Some(of_file) = of_file {
            let said = by_import(&server, "by_import", &write).expect_err(&what);
            assert!(said.contains(of_file), "{what}: {said}");
        }
    }
    assert!(everything(&connection, Way::Text).await.is_empty(), "nothing of a refused statement is there");
    // A name that is another super table's child.
    for way in WAYS {
        let database = way.database();
        query(&connection, &format!("CREATE STABLE {database}.o (ts TIMESTAMP, v INT) TAGS (g INT)")).await;
        query(&connection, &format!("CREATE TABLE {database}.c3 USING {database}.o TAGS (1)")).await;
    }
    let write = Write { columns: vec![at("i")], rows: vec![(3, FIRST_MS, vec![Value::Int(1)])] };
    let code = |refused: Result<u64, Error>| refused.expect_err("another's child").code();
    assert_eq!(code(by_text(&connection, "by_text", &write).await), Code::OtherStable);
    assert_eq!(code(by_parameters(&connection, "by_prepared", &write).await), Code::OtherStable);
    assert_eq!(code(by_columns(&connection, "by_columns", &write).await), Code::OtherStable);
    assert!(by_import(&server, "by_import", &write).expect_err("another's child").contains("0x061d"));
}

/// Within one INSERT a NULL leaves what an earlier row of the instant has, be its values written out or bound.
#[tokio::test(flavor = "multi_thread")]
async fn rows_of_one_instant_are_one_row_of_an_insert() {
    let server = Server::start();
    let connection = connect(&server).await;
    make_tables(&connection).await;
    let row = |i: Value, b: Value| (0, FIRST_MS, vec![i, b]);
    let (one, two, null) = (|| Value::Int(1), || Value::Int(2), || Value::Null);
    let rows = vec![row(one(), null()), row(two(), one()), row(null(), two()), row(null(), null())];
    let write = Write { columns: vec![0, 1], rows };
    assert_eq!(by_text(&connection, "by_text", &write).await.expect("inserted"), 1);
    assert_eq!(by_parameters(&connection, "by_prepared", &write).await.expect("bound"), 1);
    let inserted = everything(&connection, Way::Text).await;
    assert!(inserted[0].contains("Int(2), Int(2), Null"), "{inserted:?}");
    assert_eq!(everything(&connection, Way::Prepared).await, inserted);
}

/// Whole columns are bound as rows are; a statement is executed again and again, also after one of its rows was refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_insert_takes_columns_and_goes_on() {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Int32Array, StringArray, TimestampMillisecondArray};

    let server = Server::start();
    let connection = connect(&server).await;
    make_tables(&connection).await;
    query(&connection, "USE by_text").await;
    let mut insert =
        connection.prepare("INSERT INTO s (tbname, g, i, ts) VALUES (?, ?, ?, ?)").await.expect("read");
    let names: Vec<_> =
        insert.parameters().into_iter().map(|column| column.map(|column| column.name)).collect();
    assert_eq!(names, [None, Some("g".into()), Some("i".into()), Some("ts".into())]);
    let columns: [ArrayRef; 4] = [
        Arc::new(StringArray::from(vec!["x", "y", "x"])),
        Arc::new(Int32Array::from(vec![1, 2, 1])),
        Arc::new(Int32Array::from(vec![Some(10), None, Some(30)])),
        Arc::new(TimestampMillisecondArray::from_iter_values([FIRST_MS + 1, FIRST_MS, FIRST_MS])),
    ];
    insert.bind_columns(&columns).expect("bound");
    assert_eq!(insert.execute().await.expect("written"), 3);
    assert_eq!(insert.execute().await.expect("nothing to write"), 0);
    assert_eq!(insert.bind_columns(&columns[1..]).expect_err("one is missing").code(), Code::ColumnCount);
    let row = |name: Value| [name, Value::Int(9), Value::Int(5), Value::Timestamp(FIRST_MS + 2)];
    assert_eq!(insert.bind(&row(Value::Null)).expect_err("whose?").code(), Code::InvalidOperation);
    insert.bind(&row(Value::Text("n".repeat(513)))).expect("the server says");
    assert_eq!(insert.execute().await.expect_err("too long").code(), Code::TableNameTooLong);
    insert.bind(&row(Value::Text("y".into()))).expect("bound");
    assert_eq!(insert.execute().await.expect("written"), 1);
    assert_eq!(
        server.sql("SELECT tbname, g, i FROM by_text.s ORDER BY tbname, ts").lines().collect::<Vec<_>>(),
        ["tbname,g,i", "x,1,30", "x,1,10", "y,2,", "y,2,5"]
    );

    let mut one_table = connection.prepare("INSERT INTO x (ts, i) VALUES (?, ?)").await.expect("read");
    one_table.bind_columns(&[Arc::clone(&columns[3]), Arc::clone(&columns[2])]).expect("bound");
    assert_eq!(one_table.execute().await.expect("written"), 2);
    // Names are looked up with each write: the one that is there now gets the rows, or nobody.
    query(&connection, "DROP TABLE x").await;
    one_table.bind(&[Value::Timestamp(FIRST_MS), Value::Int(1)]).expect("bound");
    assert_eq!(one_table.execute().await.expect_err("dropped").code(), Code::TableNotExist);
}

/// A write stream calls a table by a number once it has named it. The number stands for the name: whose the rows are is found
/// out with each write, and a new stream names its tables again.
#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_a_stream_has_named_is_whichever_has_the_name() {
    let mut server = Server::start();
    let connection = connect(&server).await;
    make_tables(&connection).await;
    let writer = connection.writer("by_columns", "s").await.expect("a writer");
    let mut batch = writer.batch_of(&["ts", "i"]).expect("a batch");
    let (a, b) = (batch.child("a", &tags(1)).expect("a child"), batch.child("b", &tags(2)).expect("a child"));
    let mut write = async |table: Table, n: i64| {
        batch.push(table, &[Value::Timestamp(FIRST_MS + n), Value::Int(n)]).expect("a row");
        writer.write(batch.take()).await.expect("sent");
        writer.flush().await.map_err(|error| error.code())
    };
    assert_eq!((write(b, 1).await, write(a, 2).await), (Ok(1), Ok(1)));
    query(&connection, "DROP TABLE by_columns.a").await;
    assert_eq!((write(a, 3).await, write(b, 4).await), (Ok(1), Ok(1)));
    let rows = "SELECT tbname, g, i FROM by_columns.s ORDER BY tbname, ts";
    assert_eq!(
        server.sql(rows).lines().skip(1).collect::<Vec<_>>(),
        ["a,1,3", "b,2,1", "b,2,4"],
        "made anew"
    );
    query(&connection, "DROP TABLE by_columns.a").await;
    query(&connection, "CREATE TABLE by_columns.a (ts TIMESTAMP, i INT)").await;
    assert_eq!((write(a, 5).await, write(b, 6).await), (Err(Code::OtherStable), Ok(1)));
    query(&connection, "DROP TABLE by_columns.a").await;
    server.kill_and_restart_on_the_same_port();
    assert_eq!((write(b, 7).await, write(a, 8).await), (Ok(1), Ok(1)));
    let expected = ["a,1,8", "b,2,1", "b,2,4", "b,2,6", "b,2,7"];
    assert_eq!(server.sql(rows).lines().skip(1).collect::<Vec<_>>(), expected);
}
