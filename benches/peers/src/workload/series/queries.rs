//! Tidemark's side of the queries. DuckDB's equivalents are in `python/duckdb_series.py`, under the same names.

use super::data::{BEGIN_MS, Table};
use crate::peer::driver::Params;

/// A query whose rows an outer aggregate reduces to one.
pub struct Query {
    /// Its name in DuckDB's driver.
    pub name: String,
    /// Its row in the table of results.
    pub title: String,
    pub sql: String,
    pub params: Params,
}

/// The five operators over `table`, which ASOF JOIN pairs with `other`. Several devices are processed separately.
pub fn over(table: &Table, other: &Table) -> Vec<Query> {
    let (name, period_ms, end) = (table.name, table.period_ms, BEGIN_MS + table.span_ms() - 1);
    let (from, join, of) = match table.devices {
        1 => (
            format!("{name}_0"),
            format!("{name}_0 a LEFT ASOF JOIN {}_0 b ON a.ts >= b.ts", other.name),
            "one table".to_owned(),
        ),
        devices => (
            format!("{name} PARTITION BY tbname"),
            format!("{name} a LEFT ASOF JOIN {} b ON a.device = b.device AND a.ts >= b.ts", other.name),
            format!("{devices} tables"),
        ),
    };
    let session = format!(
        "SELECT COUNT(*), MAX(n), SUM(mean), SUM(span) / 1000 FROM (
            SELECT _wduration span, COUNT(*) n, AVG(reading) mean FROM {from} SESSION(ts, {}a))",
        6 * period_ms
    );
    let state = format!(
        "SELECT COUNT(*), MAX(n), SUM(mean), SUM(span) / 1000, SUM(state) FROM (
            SELECT state, _wduration span, COUNT(*) n, AVG(reading) mean FROM {from} STATE_WINDOW(state))"
    );
    let diff = format!("SELECT COUNT(step), SUM(ABS(step)) FROM (SELECT DIFF(reading) step FROM {from})");
    let interp = format!(
        "SELECT COUNT(*), SUM(reading) FROM (
            SELECT INTERP(reading, 1) reading FROM {from} RANGE({BEGIN_MS}, {end}) EVERY({period_ms}a) FILL(LINEAR))"
    );
    let asof = format!("SELECT COUNT(b.reading), SUM(ABS(a.reading - b.reading)) FROM {join}");
    let queries = [
        ("session", "SESSION", session),
        ("state", "STATE_WINDOW", state),
        ("diff", "DIFF", diff),
        ("interp", "INTERP", interp),
        ("asof", "ASOF JOIN", asof),
    ];
    let query = |(operator, title, sql)| Query {
        name: format!("{operator}_of_{name}"),
        title: format!("{title}, {of}"),
        sql,
        params: Params { begin: BEGIN_MS, end, ..Params::default() },
    };
    queries.map(query).into()
}

/// The increase of each hour, by table and by tag. The sum of squares shows a step that counts in the wrong hour.
pub fn hourly_increase(table: &Table) -> [Query; 2] {
    let Table { name, devices, .. } = *table;
    [("table", "tbname"), ("tag", "device")].map(|(by, key)| Query {
        name: format!("increase_of_{name}"),
        title: format!("INCREASE by hour and {by}, {devices} tables"),
        sql: format!(
            "SELECT COUNT(energy), SUM(energy), SUM(energy * energy) FROM (
                SELECT INCREASE(reading) energy FROM {name} PARTITION BY {key} INTERVAL(1h))"
        ),
        params: Params::default(),
    })
}

/// Creates a table with two rows 90 days apart.
pub fn sparse_table() -> [String; 2] {
    [
        "CREATE TABLE sparse (ts TIMESTAMP, reading DOUBLE)".to_owned(),
        format!("INSERT INTO sparse VALUES ({BEGIN_MS}, 1) ({SPARSE_END_MS}, 2)"),
    ]
}

const SPARSE_END_MS: i64 = BEGIN_MS + 90 * 86_400_000;

/// The first of the 7.8 million windows between the two rows of [`sparse_table`].
pub fn first_filled_window() -> String {
    format!(
        "SELECT _wstart, AVG(reading) FROM sparse WHERE ts BETWEEN {BEGIN_MS} AND {SPARSE_END_MS}
            INTERVAL(1s) FILL(PREV) LIMIT 1"
    )
}
