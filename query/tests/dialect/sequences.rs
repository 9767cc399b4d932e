//! Functions over a sequence of rows, and the rules for where they may be used.

use model::Code;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use crate::acceptance::{answer, refused};
use crate::oracle::rows;
use crate::store::{Layout, Store};

fn fixture() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, i INT, f DOUBLE, s VARCHAR(2), b BOOL) TAGS (site NCHAR(12), no INT)",
            "CREATE TABLE a USING m TAGS('north',1) b USING m TAGS(NULL,2) c USING m TAGS('east',3)",
            "INSERT INTO a VALUES (0,10,1.5,'x',true) (20000,NULL,2.5,'y',false) (65000,30,NULL,'y',true)
             (190000,40,4.5,NULL,true) b VALUES (10000,1,0.5,'z',true) (120000,2,1.0,'z',false)",
        ],
    )
}

#[test]
fn acceptance_cases_45_to_51() {
    let s = fixture();
    answer(&s, "SELECT _rowts,DIFF(i,2) FROM a", json!([[65000, 20], [190000, 10]]));
    refused(&s, "SELECT DIFF(i),COUNT(*) FROM a", Code::SelectListOnly);
    answer(&s, "SELECT CSUM(i) FROM a", json!([[10], [40], [80]]));
    answer(&s, "SELECT MAVG(i,2) FROM a", json!([[20.0], [35.0]]));
    answer(&s, "SELECT _rowts,DERIVATIVE(i,1s,0) FROM a", json!([[65000, 20.0 / 65.0], [190000, 0.08]]));
    answer(&s, "SELECT STATECOUNT(i,'GT',15) FROM a", json!([[-1], [null], [1], [2]]));
    answer(&s, "SELECT STATEDURATION(i,'GT',15,1s) FROM a", json!([[-1], [null], [0], [125]]));
    answer(&s, "SELECT TAIL(i,2,1) FROM a", json!([[30], [null]]));
}

#[test]
fn results_combine_with_other_clauses() {
    let s = fixture();
    answer(&s, "SELECT ABS(DIFF(i,2))*2, s, no FROM a", json!([[40.0, "y", 1], [20.0, null, 1]]));
    answer(&s, "SELECT DIFF(i) FROM a ORDER BY ts DESC LIMIT 2", json!([[10], [20]]));
    answer(&s, "SELECT DIFF(i) d FROM a ORDER BY d DESC LIMIT 1", json!([[20]]));
    answer(&s, "SELECT DIFF(i) FROM a ORDER BY DIFF(i)", json!([[null], [10], [20]]));
    answer(&s, "SELECT DIFF(i,2) FROM a LIMIT 1", json!([[20]]));
    answer(&s, "SELECT CSUM(i) FROM a WHERE ts > 0 AND i <> 30", json!([[40]]));
    answer(&s, "SELECT DISTINCT DIFF(no) FROM a", json!([[0]]));
    answer(&s, "SELECT *, CSUM(i) FROM b LIMIT 1", json!([[10000, 1, 0.5, "z", true, 1]]));
    answer(&s, "SELECT d FROM (SELECT ts, DIFF(i) d FROM a) WHERE ts > 65000", json!([[10]]));
    answer(&s, "SELECT COUNT(*) FROM (SELECT DIFF(i) FROM a)", json!([[3]]));
    answer(&s, "SELECT DIFF(c) FROM (SELECT ts, CSUM(i) c FROM a)", json!([[30], [40]]));
    answer(
        &s,
        "SELECT DIFF(n) FROM (SELECT _wstart, COUNT(*) n FROM m INTERVAL(1m))",
        json!([[-2], [0], [0]]),
    );
    answer(&s, "SELECT CSUM(i) FROM (SELECT ts, i FROM a ORDER BY ts DESC LIMIT 2)", json!([[30], [70]]));
    answer(&s, "SELECT CSUM(i), CSUM(f) FROM a", json!([[10, 1.5], [null, 4.0], [40, null], [80, 8.5]]));
    answer(&s, "SELECT CSUM(i) FROM c", json!([]));
    answer(&s, "SELECT SUM(t) FROM (SELECT TAIL(i,2) t FROM m)", json!([[42]]));
}

#[test]
fn partitions_are_separate_sequences() {
    let s = fixture();
    answer(&s, "SELECT tbname, DIFF(i,2) FROM m PARTITION BY tbname LIMIT 1", json!([["a", 20], ["b", 1]]));
    answer(&s, "SELECT site, TAIL(i,1) FROM m PARTITION BY site", json!([[null, 2], ["north", 40]]));
    answer(&s, "SELECT no+1 n, TAIL(i,1) FROM m PARTITION BY n", json!([[2.0, 40], [3.0, 2]]));
    answer(&s, "SELECT no+1, TAIL(i,1) FROM m PARTITION BY 1 SLIMIT 1", json!([[2.0, 40]]));
    answer(&s, "SELECT CSUM(i) FROM m PARTITION BY b", json!([[2], [10], [11], [41], [81]]));
    answer(&s, "SELECT CSUM(i) FROM b PARTITION BY tbname, 'k', ts", json!([[1], [2]]));
    answer(&s, "SELECT ts, UNIQUE(s) FROM m", json!([[0, "x"], [10000, "z"], [20000, "y"], [190000, null]]));
}

#[test]
fn tables_are_read_without_a_sort() {
    for layout in [Layout::Local, Layout::Remote] {
        let mut s = fixture();
        s.distribute(layout);
        for sql in [
            "SELECT DIFF(i) * 2 FROM a WHERE f > 0",
            "SELECT LAG(i), LEAD(f), FILL_FORWARD(s) FROM a",
            "SELECT tbname, ts, DIFF(i) * 2 FROM m WHERE f > 0 PARTITION BY tbname",
            "SELECT LAG(i), LEAD(f), FILL_FORWARD(s) FROM m PARTITION BY tbname",
        ] {
            let plan = s.explain(sql).join("\n");
            assert!(!plan.contains("SortExec"), "{sql}\n{plan}");
        }
        let sql =
            "SELECT LAG(i), LEAD(f), FILL_FORWARD(i) FROM m WHERE ts < 30000 PARTITION BY tbname LIMIT 2";
        answer(&s, sql, json!([[null, 2.5, 10], [10, null, 10], [null, null, 1]]));
    }
}

#[test]
fn unusual_arguments_and_inputs() {
    let s = fixture();
    answer(&s, "SELECT CSUM(1), _qstart FROM b WHERE ts >= 5", json!([[1, 5], [2, 5]]));
    answer(&s, "SELECT TAIL(NULL,1) FROM b", json!([[null]]));
    answer(&s, "SELECT UNIQUE(tbname) FROM m", json!([["a"], ["b"]]));
    answer(
        &s,
        "SELECT LAG(tbname), FILL_FORWARD(site) FROM m LIMIT 2",
        json!([[null, "north"], ["a", "north"]]),
    );
    answer(&s, "SELECT DIFF(i + (SELECT MAX(i) FROM a)) + (SELECT MIN(i) FROM a) FROM b", json!([[11.0]]));
    answer(&s, "SELECT DIFF(i) FROM b UNION ALL SELECT CSUM(i) FROM b ORDER BY 1", json!([[1], [1], [3]]));
    answer(&s, "SELECT DIFF(x.i), y.s FROM b x JOIN b y ON x.ts = y.ts ORDER BY y.ts", json!([[1, "z"]]));
    answer(&s, "SELECT DIFF(b.i) FROM a LEFT ASOF JOIN b", json!([[null], [0], [1]]));
    answer(
        &s,
        "SELECT DISTINCT tbname, DIFF(no) FROM m PARTITION BY tbname ORDER BY 1",
        json!([["a", 0], ["b", 0]]),
    );
    answer(&s, "SELECT LAG(i) FROM (SELECT i FROM b) ORDER BY i", json!([[null], [1]]));
    answer(&s, "SELECT TAIL(i,3) FROM a ORDER BY ts LIMIT 2", json!([[null], [30]]));
    answer(&s, "SELECT TAIL(i,3) FROM a LIMIT 1 OFFSET 1", json!([[30]]));
    answer(&s, "SELECT t FROM (SELECT TAIL(i,2) t FROM a) WHERE t < 35", json!([[30]]));
    let means = "SELECT _wstart, tbname, SUM(i) v FROM m PARTITION BY tbname INTERVAL(1m)";
    let sql = format!("SELECT tbname, DIFF(v) FROM ({means}) PARTITION BY tbname");
    answer(&s, &sql, json!([["a", 20], ["a", 10], ["b", 1]]));
}

#[test]
fn diff_of_interpolated_rows() {
    let inner = "SELECT _irowts ts, INTERP(i,1) v FROM a RANGE(0, 200000) EVERY(1m) FILL(PREV)";
    let sql = format!("SELECT ts, DIFF(v) FROM ({inner})");
    answer(&fixture(), &sql, json!([[60000, 0], [120000, 20], [180000, 0]]));
}

#[test]
fn lag_and_lead_follow_the_result_order() {
    let s = fixture();
    answer(
        &s,
        "SELECT LAG(i), LEAD(i) FROM a ORDER BY ts DESC",
        json!([[null, 30], [40, null], [30, 10], [null, null]]),
    );
    answer(
        &s,
        "SELECT f g, LAG(f) FROM a ORDER BY g",
        json!([[null, null], [1.5, null], [2.5, 1.5], [4.5, 2.5]]),
    );
    answer(&s, "SELECT LAG(i) p FROM a ORDER BY p DESC", json!([[30], [10], [null], [null]]));
    answer(&s, "SELECT LAG(s,1,'none'), LEAD(b,1,true) FROM b", json!([["none", false], ["z", true]]));
    answer(
        &s,
        "SELECT LAG(ts,1,'1970-01-01 00:00:01'), LEAD(NULL) FROM b",
        json!([[1000, null], [10000, null]]),
    );
    answer(
        &s,
        "SELECT LAG(i,9223372036854775807), LEAD(i,9223372036854775807,-i) FROM b",
        json!([[null, -1], [null, -2]]),
    );
    answer(
        &s,
        "SELECT i - LAG(i), FILL_FORWARD(s) FROM a",
        json!([[null, "x"], [null, "y"], [null, "y"], [10.0, "y"]]),
    );
}

#[test]
fn extreme_values() {
    let s = Store::with(
        "UTC",
        &[
            "CREATE TABLE t (ts TIMESTAMP, i BIGINT, u BIGINT UNSIGNED, d DOUBLE, b BOOL, x DECIMAL(5,2))",
            "INSERT INTO t VALUES (1,9223372036854775807,18446744073709551615,1e300,true,1.5)
             (2,9223372036854775806,0,1,false,2.5) (3,-9223372036854775808,1,3,true,3)",
        ],
    );
    answer(
        &s,
        "SELECT DIFF(i,1), DIFF(u,1), DIFF(b), DIFF(ts) FROM t",
        json!([[null, null, -1, 1], [null, 1, 1, 1]]),
    );
    answer(&s, "SELECT CSUM(u) FROM t", json!([[u64::MAX], [u64::MAX], [0]]));
    answer(&s, "SELECT MAVG(d,2) FROM t", json!([[5e299], [2.0]]));
    answer(&s, "SELECT MAVG(x,2) FROM t", json!([[2.0], [2.75]]));
    answer(&s, "SELECT STATECOUNT(i,'EQ',9223372036854775807) FROM t", json!([[1], [-1], [-1]]));
    answer(&s, "SELECT STATECOUNT(u,'GT',-1) FROM t", json!([[1], [2], [3]]));
    refused(&s, "SELECT CSUM(x) FROM t", Code::ParameterType);
}

#[test]
fn equal_timestamps() {
    let s = Store::with(
        "UTC",
        &[
            "CREATE STABLE m (ts TIMESTAMP, k INT PRIMARY KEY, v INT) TAGS (g INT)",
            "CREATE TABLE a USING m TAGS(1) b USING m TAGS(1)",
            "INSERT INTO a VALUES (1,1,10) (1,2,20) (2,1,40) (2,2,50) (2,3,60) (3,5,45) b VALUES (3,6,1) (4,1,3)",
        ],
    );
    answer(&s, "SELECT DIFF(v), k FROM a", json!([[30, 1], [5, 5]]));
    answer(&s, "SELECT DIFF(v) FROM m PARTITION BY tbname ORDER BY ts", json!([[30], [5], [2]]));
    answer(&s, "SELECT DERIVATIVE(v,1a,0) FROM m WHERE ts < 3", json!([[30.0]]));
    answer(&s, "SELECT TAIL(v,3) FROM a", json!([[45], [60], [50]]));
    answer(&s, "SELECT LAG(v) FROM a WHERE ts = 2", json!([[null], [40], [50]]));
    for call in ["DIFF(v)", "DERIVATIVE(v,1s,0)", "CSUM(v)", "MAVG(v,1)", "STATECOUNT(v,'GT',1)"] {
        refused(&s, &format!("SELECT {call} FROM m WHERE ts > 2"), Code::DuplicateTimestamps);
    }
    refused(&s, "SELECT CSUM(v) FROM a", Code::DuplicateTimestamps);
}

#[test]
fn invalid_calls_are_refused() {
    let s = fixture();
    for (code, items) in [
        (Code::ParameterCount, &["MAVG(i)", "DIFF(i,1,1)", "TAIL(i)", "LAG(i,1,1,1)"][..]),
        (
            Code::ParameterType,
            &["DIFF(s)", "DIFF(NULL)", "CSUM(ts)", "MAVG(i,i)", "MAVG(i,1.5)", "LAG(i,1,'x')"],
        ),
        (Code::ParameterType, &["STATECOUNT(i,1,1)", "STATECOUNT(i,'GT',i)", "STATECOUNT(i,'GT',NULL)"]),
        (Code::ParameterValue, &["DIFF(i,4)", "DERIVATIVE(i,1s,2)", "STATECOUNT(i,'XX',1)", "LAG(i,1,0.5)"]),
        (
            Code::ParameterRange,
            &["MAVG(i,0)", "MAVG(i,1001)", "TAIL(i,0)", "LEAD(i,0)", "DERIVATIVE(i,0s,0)"],
        ),
        (Code::ParameterColumn, &["UNIQUE(1)"]),
        (Code::UnitTooSmall, &["STATEDURATION(i,'GT',1,1u)"]),
        (Code::NestedAggregates, &["DIFF(DIFF(i))", "SUM(DIFF(i))", "SUM(TWA(i))"]),
        (
            Code::SelectListOnly,
            &["DIFF(i),LAG(i)", "MAVG(i,1),MAVG(i,2)", "TOP(i,1),DIFF(i)", "DIFF(SUM(i))"],
        ),
    ] {
        items.iter().for_each(|items| refused(&s, &format!("SELECT {items} FROM a"), code));
    }
    for rest in
        ["WHERE DIFF(i) > 0", "ORDER BY DIFF(i)", "PARTITION BY DIFF(i)", "GROUP BY i HAVING DIFF(i) > 0"]
    {
        refused(&s, &format!("SELECT i FROM a {rest}"), Code::SelectListOnly);
    }
    refused(&s, "SELECT DIFF(i) d FROM a PARTITION BY d", Code::SelectListOnly);
    refused(&s, "SELECT CSUM(i) FROM (SELECT i FROM a)", Code::PrimaryTimestampRequired);
}

#[test]
fn star_of_one_table_as_argument() {
    let s = fixture();
    answer(&s, "SELECT FIRST(t.*) FROM b t", json!([[10000, 1, 0.5, "z", true]]));
    let join = "FROM a LEFT JOIN a r ON a.ts = r.ts AND r.i = 30";
    answer(&s, &format!("SELECT LAST(r.*), COUNT(r.*) {join}"), json!([[65000, 30, null, "y", true, 1]]));
    refused(&s, "SELECT LAST(x.*) FROM a", Code::TableNotExist);
}

#[test]
fn tags_of_a_child_are_one_row() {
    for layout in [Layout::Local, Layout::Remote] {
        let mut s = fixture();
        s.distribute(layout);
        answer(&s, "SELECT TAGS no FROM a", json!([[1]]));
        answer(&s, "SELECT TAGS no FROM c", json!([[3]]));
        answer(&s, "SELECT TAGS t.tbname, site FROM c t", json!([["c", "east"]]));
        answer(&s, "SELECT TAGS no FROM a WHERE no > 1", json!([]));
    }
}

type Series = [(i64, Option<i64>)];

fn present(series: &Series) -> Vec<(i64, i64)> {
    series.iter().filter_map(|&(time, value)| Some((time, value?))).collect()
}

/// The time and result of each output row of `call`, computed from the whole series at once.
fn reference(call: &str, series: &Series) -> Vec<(i64, Json)> {
    let values = present(series);
    let each_row = |result: &dyn Fn(usize, Option<i64>) -> Json| -> Vec<(i64, Json)> {
        series.iter().enumerate().map(|(row, &(time, value))| (time, result(row, value))).collect()
    };
    let last_before = |row: usize| series[..row].iter().rev().find_map(|row| row.1);
    let streak = |row: usize| -> Vec<i64> {
        present(&series[..=row]).iter().rev().take_while(|row| row.1 > 2).map(|row| row.0).collect()
    };
    let shifted =
        |row: Option<usize>| json!(row.and_then(|row| series.get(row)).map_or(Some(-1), |row| row.1));
    let sum = |rows: &[(i64, i64)]| rows.iter().map(|row| row.1).sum::<i64>();
    match call {
        "DIFF(v)" => {
            let mut rows = each_row(&|row, value| json!(value.zip(last_before(row)).map(|(a, b)| a - b)));
            rows.split_off(1)
        }
        "DIFF(v,3)" => {
            values.windows(2).filter(|w| w[1].1 >= w[0].1).map(|w| (w[1].0, json!(w[1].1 - w[0].1))).collect()
        }
        "DERIVATIVE(v,1s,0)" => values
            .windows(2)
            .map(|w| (w[1].0, json!((w[1].1 - w[0].1) as f64 * 1000.0 / (w[1].0 - w[0].0) as f64)))
            .collect(),
        "CSUM(v)" => (0..values.len()).map(|row| (values[row].0, json!(sum(&values[..=row])))).collect(),
        "MAVG(v,4)" => values.windows(4).map(|w| (w[3].0, json!(sum(w) as f64 / 4.0))).collect(),
        "STATECOUNT(v,'GT',2)" => each_row(&|row, value| {
            json!(value.map(|v| if v > 2 { json!(streak(row).len()) } else { json!(-1) }))
        }),
        "STATEDURATION(v,'GT',2)" => each_row(&|row, value| {
            json!(value.map(|_| streak(row).last().map_or(-1, |since| series[row].0 - since)))
        }),
        "FILL_FORWARD(v)" => each_row(&|row, _| json!(last_before(row + 1))),
        "LAG(v,5,-1)" => each_row(&|row, _| shifted(row.checked_sub(5))),
        "LEAD(v,5,-1)" => each_row(&|row, _| shifted(Some(row + 5))),
        "UNIQUE(v)" => {
            let is_first = |row: &usize| series[..*row].iter().all(|other| other.1 != series[*row].1);
            (0..series.len()).filter(is_first).map(|row| (series[row].0, json!(series[row].1))).collect()
        }
        "TAIL(v,4,2)" => series.iter().rev().skip(2).take(4).map(|row| (row.0, json!(row.1))).collect(),
        _ => panic!("no reference for {call}"),
    }
}

fn matches_the_reference(seed: u64, layout: Layout, batch_rows: usize) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut store = Store::with("UTC", &["CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (g INT)"]);
    let mut tables = Vec::new();
    for (table, length) in [(0, 40), (1, 1), (2, 4), (3, 23), (4, 6)] {
        let mut row = |row: i64| {
            let value = random.random_bool(0.75).then(|| random.random_range(0..9));
            (row * 100 + random.random_range(0..9) * 10 + table, value)
        };
        let series: Vec<(i64, Option<i64>)> = (0..length).map(&mut row).collect();
        let values: String =
            series.iter().map(|(time, value)| format!("({time},{})", json!(value))).collect();
        store.run(&format!("INSERT INTO t{table} USING m TAGS({table}) VALUES {values}")).unwrap();
        tables.push(series);
    }
    store.set_batch_rows(batch_rows);
    store.distribute(layout);
    let mut merged = tables.concat();
    merged.sort_unstable();
    for call in [
        "DIFF(v)",
        "DIFF(v,3)",
        "DERIVATIVE(v,1s,0)",
        "CSUM(v)",
        "MAVG(v,4)",
        "STATECOUNT(v,'GT',2)",
        "STATEDURATION(v,'GT',2)",
        "FILL_FORWARD(v)",
        "LAG(v,5,-1)",
        "LEAD(v,5,-1)",
        "UNIQUE(v)",
        "TAIL(v,4,2)",
    ] {
        let select = format!("SELECT ts, {call} FROM");
        answer(&store, &format!("{select} t0"), json!(reference(call, &tables[0])));
        answer(&store, &format!("{select} m"), json!(reference(call, &merged)));
        let partitioned: Vec<_> = tables.iter().flat_map(|series| reference(call, series)).collect();
        answer(&store, &format!("{select} m PARTITION BY g"), json!(partitioned));
        // Tables come in any order, but each in one piece. The last digit of a time is the number of its table.
        let by_table = rows(&store.query(&format!("{select} m PARTITION BY tbname")).unwrap());
        let table = |row: &[Json]| row[0].as_i64().unwrap() % 10;
        let mut pieces: Vec<_> = by_table.chunk_by(|a, b| table(a) == table(b)).collect();
        pieces.sort_by_key(|piece| table(&piece[0]));
        assert!(pieces.len() <= tables.len(), "{call}");
        assert_eq!(json!(pieces.concat()), json!(partitioned), "{call}");
    }
}

#[test]
fn local_results_match_the_reference() {
    matches_the_reference(1, Layout::Local, 1);
}

#[test]
fn results_match_the_reference_in_larger_batches() {
    matches_the_reference(2, Layout::Local, 7);
}

#[test]
fn remote_results_match_the_reference() {
    matches_the_reference(3, Layout::Remote, 3);
}
