//! The functions and operators of standard SQL. Expected answers are PostgreSQL's unless the manual says otherwise.

mod answers;
mod calendar;
mod numbers;
mod patterns;
mod remote;
mod sweep;
mod topics;

use arrow::util::display::{ArrayFormatter, FormatOptions};
use model::{Code, Result};

use crate::store::{Layout, Store};

/// The child tables are on different vnodes. `e` is empty.
fn store(zone: &str, layout: Layout) -> Store {
    let columns = "ts TIMESTAMP, t TINYINT, i INT, b BIGINT, u BIGINT UNSIGNED, f FLOAT, d DOUBLE, n DECIMAL(10,2), \
                   s VARCHAR(16), ok BOOL, bin VARBINARY(8)";
    let mut store = Store::with(
        zone,
        &[
            &format!("CREATE STABLE m ({columns}) TAGS (g INT)"),
            &format!("CREATE TABLE e ({columns})"),
            "CREATE TABLE d1 USING m TAGS (1) d2 USING m TAGS (2)",
            "INSERT INTO d1 VALUES \
             ('2024-03-31T00:30:15.250Z', 127, 7, 9223372036854775807, 18446744073709551615, 0.5, 2.5, 1.25, 'añb', true, 'ab') \
             ('2024-03-31T01:30:00Z', -128, 0, 1, 7, 1.5, 0, 2.50, '12', false, 'c')",
            "INSERT INTO d2 VALUES \
             ('2024-04-01T10:00:00Z', 1, 2, -9223372036854775808, 0, 2.5, -4, -3.75, '', true, '') \
             ('2024-04-02T10:00:00Z', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)",
            "CREATE STABLE docs (ts TIMESTAMP, v INT) TAGS (j JSON)",
            r#"CREATE TABLE j1 USING docs TAGS ('{"site":"a","rack":4}') j2 USING docs TAGS ('{"site":"b"}')"#,
            "INSERT INTO j1 VALUES ('2024-01-01T00:00:00Z', 1) j2 VALUES ('2024-01-01T00:00:00Z', 2)",
        ],
    );
    store.distribute(layout);
    store.standard()
}

/// The rows of a query, with commas between values and semicolons between rows.
fn text(store: &Store, sql: &str) -> Result<String> {
    let answer = store.query(sql)?;
    Ok(answer.batches.iter().flat_map(lines).collect::<Vec<_>>().join(";"))
}

fn lines(batch: &arrow::record_batch::RecordBatch) -> Vec<String> {
    let options = FormatOptions::new().with_null("NULL");
    let columns: Vec<_> =
        batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options).unwrap()).collect();
    let line = |row| columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join(",");
    (0..batch.num_rows()).map(line).collect()
}

/// Each case is what follows SELECT, and its rows.
#[track_caller]
fn assert_answers(store: &Store, cases: &[(&str, &str)]) {
    let wrong = cases.iter().filter_map(|(sql, expected)| {
        let found = text(store, &format!("SELECT {sql}")).unwrap_or_else(|error| error.to_string());
        (found != *expected).then(|| format!("{sql}\n  expected {expected}\n  found    {found}"))
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[track_caller]
fn assert_refused(store: &Store, code: Code, cases: &[&str]) {
    let wrong = cases.iter().filter_map(|sql| match text(store, &format!("SELECT {sql}")) {
        Err(error) if error.code() == code => None,
        other => Some(format!("{sql}: {:.300}", format!("{other:?}"))),
    });
    let wrong: Vec<String> = wrong.collect();
    assert!(wrong.is_empty(), "expected {code:?}:\n{}", wrong.join("\n"));
}
